// SPDX-License-Identifier: Apache-2.0

// yaml.go: parses YAML as Java's SnakeYAML and fastjson do. Errors never quote a value, which may be a secret.

package plain

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"go.yaml.in/yaml/v3"

	"rocketd/compat"
)

// Limits on the expanded tree: YAML aliases can expand a small file to any size.
const (
	maxNodes = 1 << 20
	maxDepth = 32
)

// invalidUTF8 replaces bytes that are not valid UTF-8. They are tolerated in comments.
const invalidUTF8 = "\ufffd"

// parseTree parses text, which must hold one document with a mapping, and expands its aliases.
func parseTree(text []byte) (*yaml.Node, error) {
	// the YAML library decodes UTF-16 itself
	if !bytes.HasPrefix(text, []byte("\xff\xfe")) && !bytes.HasPrefix(text, []byte("\xfe\xff")) {
		text = bytes.ReplaceAll(bytes.ToValidUTF8(text, []byte(invalidUTF8)), []byte("\r\n"), []byte("\n"))
	}
	tree := &yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		doc := new(yaml.Node)
		switch err := decoder.Decode(doc); {
		case errors.Is(err, io.EOF):
			nodesLeft := maxNodes
			return expand(tree, 0, &nodesLeft)
		case err != nil && strings.Contains(err.Error(), "unknown anchor"):
			return nil, errors.New("a value that begins with * needs quotes")
		case err != nil:
			return nil, fmt.Errorf("%w (indent with spaces, and put values with characters such as * or @ in quotes)", err)
		case isNull(doc.Content[0]):
		case doc.Content[0].Kind != yaml.MappingNode || tree.Line > 0:
			return nil, fmt.Errorf("line %d: expected one document with an `accounts:` key", doc.Content[0].Line)
		default:
			tree = doc
		}
	}
}

// expand deep-copies a tree and resolves aliases and merge keys, so that editing one account cannot change another.
func expand(n *yaml.Node, depth int, nodesLeft *int) (*yaml.Node, error) {
	if *nodesLeft--; *nodesLeft < 0 || depth > maxDepth {
		return nil, fmt.Errorf("line %d: the file exceeds the limit of %d values or %d levels of nesting", n.Line, maxNodes, maxDepth)
	}
	if n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	copied := *n
	copied.Anchor, copied.Content = "", make([]*yaml.Node, len(n.Content))
	for i, child := range n.Content {
		var err error
		if copied.Content[i], err = expand(child, depth+1, nodesLeft); err != nil {
			return nil, err
		}
	}
	if at := find(&copied, "<<"); at > 0 {
		sources := items(copied.Content[at])
		copied.Content = slices.Delete(copied.Content, at-1, at+1)
		for _, source := range sources {
			for pair := range slices.Chunk(source.Content, 2) {
				if source.Kind == yaml.MappingNode && find(&copied, pair[0].Value) < 0 {
					copied.Content = append(copied.Content, pair...)
				}
			}
		}
	}
	return &copied, nil
}

var keySeparators = strings.NewReplacer("_", "", "-", "")

// sameKey compares keys ignoring case, "-" and "_": accesskey and access-key both match accessKey.
func sameKey(written, key string) bool {
	return strings.EqualFold(keySeparators.Replace(written), keySeparators.Replace(key))
}

// find returns the index of key's value in mapping.Content, or -1. If the key is repeated, the last one wins.
func find(mapping *yaml.Node, key string) int {
	for at := len(mapping.Content) - 1; at > 0 && mapping.Kind == yaml.MappingNode; at -= 2 {
		if sameKey(mapping.Content[at-1].Value, key) {
			return at
		}
	}
	return -1
}

// get returns the value of key, or an empty node if the key is missing.
func get(mapping *yaml.Node, key string) *yaml.Node {
	if at := find(mapping, key); at > 0 {
		return mapping.Content[at]
	}
	return new(yaml.Node)
}

func set(mapping *yaml.Node, key string, value *yaml.Node) {
	at := find(mapping, key)
	if at < 0 {
		mapping.Content = append(mapping.Content, bare(key), value)
		return
	}
	if value.Kind == yaml.ScalarNode {
		value.LineComment = mapping.Content[at].LineComment
	} else if name := mapping.Content[at-1]; len(value.Content) == 0 { // the encoder would put [] below the key's comment
		value.Style, value.LineComment, name.LineComment = yaml.FlowStyle, name.LineComment, ""
	}
	mapping.Content[at] = value
}

func isNull(n *yaml.Node) bool { return n.IsZero() || n.ShortTag() == "!!null" }

// items returns the non-null elements of a list. A single value is treated as a list of one.
func items(n *yaml.Node) []*yaml.Node {
	all := []*yaml.Node{n}
	if n.Kind == yaml.SequenceNode {
		all = slices.Clone(n.Content)
	}
	return slices.DeleteFunc(all, isNull)
}

func bare(value any) *yaml.Node { return &yaml.Node{Kind: yaml.ScalarNode, Value: fmt.Sprint(value)} }

// quoted returns a double-quoted scalar, which no YAML parser takes for a number or a boolean.
func quoted(text string) *yaml.Node {
	return &yaml.Node{Kind: yaml.ScalarNode, Style: yaml.DoubleQuotedStyle, Tag: "!!str", Value: text}
}

func list(elements ...*yaml.Node) *yaml.Node {
	return &yaml.Node{Kind: yaml.SequenceNode, Content: elements}
}

func quotedList(texts []string) *yaml.Node {
	all := list()
	for _, text := range texts {
		all.Content = append(all.Content, quoted(text))
	}
	return all
}

var (
	integer = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^[-+]?(0b[01_]+|0x[0-9a-fA-F_]+|0[0-7_]+|[1-9][0-9_]*)$`)
	})
	decimal = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`^[-+]?[0-9][0-9_]*(\.[0-9_]*([eE][-+]?[0-9]+)?|[eE][-+]?[0-9]+)$`)
	})
)

// asJavaReads returns the string that Java parses from a value: unquoted 012345670 is octal and becomes 2739128.
func asJavaReads(n *yaml.Node) string {
	digits := strings.ReplaceAll(n.Value, "_", "")
	switch {
	case n.Style != 0:
	case integer().MatchString(n.Value):
		if number, ok := new(big.Int).SetString(digits, 0); ok {
			return number.String()
		}
	case decimal().MatchString(n.Value):
		if number, err := strconv.ParseFloat(digits, 64); err == nil {
			return compat.Double(number)
		}
	}
	return n.Value
}
