// SPDX-License-Identifier: Apache-2.0

// decode.go: decodes YAML into a File by its struct tags, and remembers the line of each value. The library's own decoder
// cannot suggest field names, truncates fractions, and quotes passwords in its errors.

package resources

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"rocketd/internal/base/settings"
)

const (
	// maxProblems limits the lines of an error.
	maxProblems = 20
	// minSharedItems is the length from which sharing a list saves more memory than remembering it takes.
	minSharedItems = 4
	// maxMergeDepth stops a mapping that merges itself.
	maxMergeDepth = 20
)

type decoder struct {
	path     string
	lines    map[any]int // by the address of a decoded value, by mapKey, and by the kind and name of an entry
	problems []error

	limit    limits
	values   int // counts towards maxValues
	decoded  int // counts towards limit.decoded
	tooLarge bool
	lists    map[listKey]sharedList
	checked  map[*string]bool // the validated lists, by their first item

	source    *source
	passwords map[string]string // by the path of their file
}

// listKey identifies a list in the file, and the field that it is decoded for.
type listKey struct {
	node  *yaml.Node
	field reflect.StructTag
}

// sharedList is a decoded list, which all its aliases use.
type sharedList struct {
	items  reflect.Value
	values int
}

type mapKey struct {
	of  *map[string]string
	key string
}

func (d *decoder) fail(line int, format string, args ...any) {
	if len(d.problems) < maxProblems {
		d.problems = append(d.problems, fmt.Errorf("%s:%d: %s", d.path, line, fmt.Sprintf(format, args...)))
	}
}

func (d *decoder) failAt(value any, format string, args ...any) {
	d.fail(d.lines[value], format, args...)
}

// countSeparators returns the number of characters that may start a field or a list item.
func countSeparators(text []byte) (n int) {
	for i, c := range text {
		isItem := c == '-' && (i+1 == len(text) || text[i+1] < '0' || text[i+1] > 'z')
		if isItem || strings.IndexByte(":,?[{", c) >= 0 {
			n++
		}
	}
	return n
}

func (d *decoder) parse(text []byte, f *File) {
	if countSeparators(text) > d.limit.separators {
		d.fail(1, "the file has more than %d fields and list items; %s", d.limit.separators, d.limit.remedy)
		return
	}
	for documents, found := yaml.NewDecoder(bytes.NewReader(text)), false; ; {
		var document yaml.Node
		switch err := documents.Decode(&document); {
		case errors.Is(err, io.EOF):
			return
		case err != nil:
			d.syntaxError(string(text), err)
			return
		case document.Content[0].ShortTag() == "!!null":
		case found:
			d.fail(document.Line, "the file must be a single YAML document")
			return
		default:
			found, d.source = true, newSource(text, &document)
			d.decode(document.Content[0], reflect.ValueOf(f).Elem(), "the file", "")
		}
	}
}

var (
	syntaxErrorText = regexp.MustCompile(`^yaml: (?:line (\d+): )?(.*)`)
	unknownAnchor   = regexp.MustCompile(`^unknown anchor '(.*)'`)
	tabIndent       = regexp.MustCompile(`^[ -]*\t`)
)

// syntaxError reports an error of the parser, which names an earlier line for a tab, and none for a bad character or alias.
func (d *decoder) syntaxError(text string, err error) {
	line, problem := 1, err.Error()
	if m := syntaxErrorText.FindStringSubmatch(problem); m != nil {
		n, _ := strconv.Atoi(m[1]) // 0 if the error names no line
		line, problem = max(n, 1), m[2]
	}
	anchor := unknownAnchor.FindStringSubmatch(problem)
	if anchor != nil { // the anchor's name may be a password
		problem = "a value that starts with * needs quotes"
	}
	isUTF16 := hasPrefix(text, "\xff\xfe", "\xfe\xff")
	for i, content := range strings.Split(text, "\n") {
		switch {
		case isUTF16 || i+1 < line:
			continue
		case tabIndent.MatchString(content):
			problem = "the line is indented with a tab; YAML needs spaces"
		case !utf8.ValidString(content) || strings.ContainsFunc(content, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) }):
			problem = "the line is not UTF-8 text"
		case anchor == nil || !strings.Contains(content, "*"+anchor[1]):
			continue
		}
		line = i + 1
		break
	}
	d.fail(line, "%s", problem)
}

// count counts a decoded node and the values that it stands for, and reports whether the file is still within its limits.
func (d *decoder) count(line, values int) bool {
	d.decoded++
	d.values += values
	switch {
	case d.tooLarge:
	case d.values > maxValues:
		d.fail(line, "the file has more than %d values", maxValues)
	case d.decoded > d.limit.decoded:
		d.fail(line, "the file has more than %d keys and values; %s", d.limit.decoded, d.limit.remedy)
	default:
		return true
	}
	d.tooLarge = true
	return false
}

// decode stores n in v, which is the field with the given name and tag, or an item of it.
func (d *decoder) decode(n *yaml.Node, v reflect.Value, name string, tag reflect.StructTag) {
	line := n.Line
	if !d.count(line, 1) {
		return
	}
	d.lines[v.Addr().Interface()] = line
	n = cmp.Or(n.Alias, n)
	if tag.Get("secret") != "" && n.Kind == yaml.ScalarNode {
		if problem := d.source.checkPassword(n); problem != "" {
			d.fail(line, "%s %s", name, problem)
			return
		}
	}
	switch kind := v.Kind(); {
	case n.ShortTag() == "!!null":
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		d.decode(n, v.Elem(), name, tag)
	case kind == reflect.Slice && n.Kind == yaml.SequenceNode:
		d.decodeList(n, v, name, tag)
	case kind == reflect.Slice:
		d.fail(line, "%s must be a list, as in [a, b] or in lines that start with a dash", name)
	case (kind == reflect.Struct || kind == reflect.Map) && n.Kind == yaml.MappingNode:
		d.decodeMapping(n, v)
	case kind == reflect.Struct || kind == reflect.Map:
		d.fail(line, "%s must consist of fields, as in \"name: value\"", name)
	case n.Kind != yaml.ScalarNode:
		d.fail(line, "%s must be a single value", name)
	default:
		if problem := decodeScalar(n, v, tag); problem != "" {
			d.fail(line, "%s %s", name, problem)
		}
	}
}

func (d *decoder) decodeList(n *yaml.Node, v reflect.Value, name string, tag reflect.StructTag) {
	if list, ok := d.lists[listKey{n, tag}]; ok {
		v.Set(list.items)
		d.count(n.Line, list.values)
		return
	}
	before := d.values
	v.Set(reflect.MakeSlice(v.Type(), len(n.Content), len(n.Content)))
	for i, item := range n.Content {
		if item.ShortTag() == "!!null" {
			d.fail(item.Line, "%s has an empty item", name)
		}
		d.decode(item, v.Index(i), "an item of "+name, tag)
	}
	if len(n.Content) >= minSharedItems && len(d.source.aliased) > 0 {
		d.lists[listKey{n, tag}] = sharedList{v, d.values - before}
	}
}

// flatten returns the keys and values of a mapping, followed by those that only its merge key (<<) provides. Of several
// merged mappings, the first one takes precedence.
func (d *decoder) flatten(n *yaml.Node, depth int) (content []*yaml.Node) {
	var merged []*yaml.Node
	seen := map[string]int{}
	for pair := range slices.Chunk(n.Content, 2) {
		key, value := pair[0], cmp.Or(pair[1].Alias, pair[1])
		switch {
		case !d.count(key.Line, 0):
			return nil
		case seen[key.Value] > 0:
			d.fail(key.Line, "%s is already set in line %d", key.Value, seen[key.Value])
		case key.ShortTag() != "!!merge":
			content = append(content, pair...)
		case value.Kind == yaml.SequenceNode:
			merged = value.Content
		default:
			merged = pair[1:]
		}
		seen[key.Value] = key.Line
	}
	for _, item := range merged {
		mapping := cmp.Or(item.Alias, item)
		if !d.count(item.Line, 0) {
			return nil
		}
		if mapping.Kind != yaml.MappingNode || depth == maxMergeDepth {
			d.fail(item.Line, "<< must refer to the fields of another entry, as in \"<<: *defaults\"")
			return nil
		}
		for pair := range slices.Chunk(d.flatten(mapping, depth+1), 2) {
			if seen[pair[0].Value] == 0 {
				content, seen[pair[0].Value] = append(content, pair...), pair[0].Line
			}
		}
	}
	return content
}

func (d *decoder) decodeMapping(n *yaml.Node, v reflect.Value) {
	var fields []string
	attributes, isMap := reflect.TypeAssert[*map[string]string](v.Addr())
	if isMap {
		*attributes = map[string]string{}
	} else {
		for field := range v.Type().Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
			fields = append(fields, name)
		}
	}
	previous := ""
	for pair := range slices.Chunk(d.flatten(n, 0), 2) {
		key, line, value := pair[0].Value, pair[0].Line, pair[1]
		switch i := slices.Index(fields, key); {
		case isMap:
			var text string
			d.decode(value, reflect.ValueOf(&text).Elem(), key, "")
			if number, ok := wholeNumber(text); ok && value.ShortTag() == "!!float" {
				text = strconv.FormatInt(number, 10)
			}
			if text != "" {
				(*attributes)[key], d.lines[mapKey{attributes, key}] = text, line
			}
		case i >= 0:
			d.decode(value, v.Field(i), key, v.Type().Field(i).Tag)
		case v.Type() == reflect.TypeFor[File]() && strings.HasPrefix(key, "x-"): // holds anchors, as in a Compose file
		case previous == "password" && value.ShortTag() == "!!null":
			d.fail(line, "password needs quotes if it contains a comma")
			return
		case strings.Contains(key, ":"): // the rest may be a password
			d.fail(line, "a colon must be followed by a space")
		default:
			d.fail(line, "unknown field %q; %s", key, suggest(fields, key))
		}
		previous = key
	}
}

// decodeScalar stores a single value, or returns what is wrong with it.
func decodeScalar(n *yaml.Node, v reflect.Value, tag reflect.StructTag) (problem string) {
	words := strings.Fields(tag.Get("enum"))
	if v.Kind() == reflect.Bool {
		words = []string{"true", "false"}
	}
	word := slices.IndexFunc(words, func(word string) bool { return strings.EqualFold(word, n.Value) })
	switch {
	case v.CanInt():
		var lowest, highest int64
		_, _ = fmt.Sscan(tag.Get("range"), &lowest, &highest) // every number has this tag
		number, ok := wholeNumber(n.Value)
		if !ok || number < lowest || number > highest {
			return fmt.Sprintf("must be a whole number from %d to %d, not %q", lowest, highest, n.Value)
		}
		v.SetInt(number)
	case len(words) > 0 && word < 0:
		return fmt.Sprintf("cannot be %q; %s", n.Value, suggest(words, n.Value))
	case v.Kind() == reflect.Bool:
		v.SetBool(word == 0)
	case word >= 0:
		v.SetString(words[word])
	case tag.Get("secret") != "" && n.ShortTag() != "!!str": // a tool may have rewritten 1000000 as 1e+06
		return "needs quotes"
	default:
		v.SetString(n.Value)
	}
	return ""
}

// wholeNumber parses a decimal integer, also in the form 1e+06 that Helm writes.
func wholeNumber(text string) (int64, bool) {
	const maxExact = 1 << 53
	f, err := strconv.ParseFloat(text, 64)
	return int64(f), err == nil && f == math.Trunc(f) && math.Abs(f) < maxExact
}

func suggest(words []string, word string) string {
	if nearest := settings.NearestName(words, word); nearest != "" {
		return "did you mean " + nearest + "?"
	}
	return "use one of " + strings.Join(words, ", ")
}
