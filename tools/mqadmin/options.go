// SPDX-License-Identifier: Apache-2.0

// options.go: parses a command's options and formats its help like Apache Commons CLI (DefaultParser, HelpFormatter).
// Scripts depend on the spellings that it accepts: -t T, -tT, -t=T, --topic T, --topic=T, -topic T, and any unambiguous
// prefix of a long name.

package mqadmin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	helpWidth     = 110
	helpUsageTab  = 7 // indentation of a wrapped usage line: the width of "usage: "
	helpColumnGap = 3
)

// option is one option of a command.
type option struct {
	short, long string // the option's names without dashes; short may be empty
	text        string
	arg         bool // the option takes a value
	required    bool
	once        bool   // repeating the option is an error
	extension   bool   // only rocketd has the option: -h lists it separately, and the help that equals Java's omits it
	group       string // options with the same group are mutually exclusive; if they are required, one must be given
}

// key returns the option's key in parsedOptions.
func (o option) key() string { return cmp.Or(o.short, o.long) }

// commonOptions returns the options that every command has.
func commonOptions() []option {
	return []option{
		{short: "h", long: "help", text: "Print help"},
		{short: "n", long: "namesrvAddr", arg: true, text: "Name server address list, eg: '192.168.0.1:9876;192.168.0.2:9876'"},
	}
}

// parsedOptions holds the options of a command line.
type parsedOptions map[string]string // option key → value

// operandKey is the key of the positional argument.
const operandKey = "operand"

func (g parsedOptions) has(key string) bool { _, ok := g[key]; return ok }

// text returns an option's value with surrounding spaces removed.
func (g parsedOptions) text(key string) string { return strings.TrimSpace(g[key]) }

// usageErrorf returns an error for an invalid command line.
func usageErrorf(format string, args ...any) error { return usageError(fmt.Sprintf(format, args...)) }

type usageError string

func (e usageError) Error() string { return string(e) }

// parser parses one command line.
type parser struct {
	options  []option
	found    parsedOptions
	selected map[string]string // the key of the option given so far in each mutually exclusive group
	current  *option           // the option whose value is expected next
}

// parseOptions parses args. The error is the line that Java prints above the help. Options before the error are
// returned too.
func parseOptions(options []option, args []string) (parsedOptions, error) {
	p := &parser{options: options, found: parsedOptions{}, selected: map[string]string{}}
	for _, token := range args {
		if token == "--" {
			break // only positional arguments follow, and Java's commands ignore them
		}
		if err := p.token(token); err != nil {
			return p.found, err
		}
	}
	if p.current != nil {
		return p.found, usageErrorf("Missing argument for option: %s", p.current.key())
	}
	if p.found.has("h") { // -h does not need the required options
		return p.found, nil
	}
	return p.found, p.missing()
}

func (p *parser) token(token string) error {
	switch {
	case p.current != nil && !p.looksLikeOption(token):
		p.value(unquote(token))
		return nil
	case p.globalOption(token) != "":
		return p.takeGlobal(token)
	case strings.HasPrefix(token, "--"):
		return p.long(token)
	case strings.HasPrefix(token, "-") && len(token) > 1:
		return p.shortOrLong(token)
	default:
		p.found[operandKey] = token // a positional argument, which only rocketd's own commands use
		return nil
	}
}

// looksLikeOption reports whether a token is an option rather than the value of the preceding option.
func (p *parser) looksLikeOption(token string) bool {
	name, hyphen := strings.CutPrefix(token, "-")
	if !hyphen || name == "" {
		return false
	}
	bare, _, _ := strings.Cut(strings.TrimPrefix(name, "-"), "=")
	if len(p.matching(bare)) > 0 {
		return true
	}
	if strings.HasPrefix(name, "-") {
		return false
	}
	name, _, _ = strings.Cut(name, "=")
	return p.byShort(name) != nil || (name != "" && p.byShort(name[:1]) != nil)
}

func (p *parser) long(token string) error {
	name, value, assigned := strings.Cut(strings.TrimPrefix(token, "--"), "=")
	matches := p.matching(name)
	switch {
	case len(matches) == 0 && !assigned && p.byShort(name) != nil:
		return p.take(p.byShort(name))
	case len(matches) == 0:
		return usageErrorf("Unrecognized option: %s", token)
	case len(matches) > 1:
		var names []string
		for _, o := range matches {
			names = append(names, "'"+o.long+"'")
		}
		return usageErrorf("Ambiguous option: '--%s'  (could be: %s)", name, strings.Join(names, ", "))
	case assigned && !matches[0].arg:
		return usageErrorf("Unrecognized option: %s", token)
	}
	if err := p.take(matches[0]); err != nil {
		return err
	}
	if assigned {
		p.value(value)
	}
	return nil
}

func (p *parser) shortOrLong(token string) error {
	name, value, assigned := strings.Cut(token[1:], "=")
	if o := p.byShort(name); o != nil {
		if assigned && !o.arg {
			return usageErrorf("Unrecognized option: %s", token)
		}
		if err := p.take(o); err != nil {
			return err
		}
		if assigned {
			p.value(value)
		}
		return nil
	}
	if len(p.matching(name)) > 0 {
		return p.long("-" + token)
	}
	for i := range len(token) - 1 {
		o := p.byShort(token[i+1 : i+2])
		if o == nil {
			return usageErrorf("Unrecognized option: %s", token)
		}
		if err := p.take(o); err != nil {
			return err
		}
		if rest := token[i+2:]; o.arg && rest != "" {
			p.value(rest)
			return nil
		}
	}
	return nil
}

// take records that an option was given.
func (p *parser) take(o *option) error {
	if p.current != nil {
		return usageErrorf("Missing argument for option: %s", p.current.key())
	}
	if o.once && p.found.has(o.key()) {
		return usageErrorf("--%s can be given only once", o.long)
	}
	if o.group != "" {
		if other, ok := p.selected[o.group]; ok && other != o.key() {
			return usageErrorf("The option '%s' was specified but an option from this group has already been selected: '%s'", o.key(), other)
		}
		p.selected[o.group] = o.key()
	}
	if o.arg {
		p.current = o
		return nil
	}
	p.found[o.key()] = ""
	return nil
}

// value sets the value of the current option. If an option is repeated, its first value wins.
func (p *parser) value(text string) {
	if !p.found.has(p.current.key()) {
		p.found[p.current.key()] = text
	}
	p.current = nil
}

func (p *parser) byShort(name string) *option {
	for i := range p.options {
		if name != "" && p.options[i].short == name {
			return &p.options[i]
		}
	}
	return nil
}

// matching returns the option with that long name, or else all options whose long names have it as a prefix. An extension
// does not make the abbreviation of one of Java's options ambiguous.
func (p *parser) matching(name string) []*option {
	var found []*option
	for i := range p.options {
		switch o := &p.options[i]; {
		case o.long == name:
			return []*option{o}
		case name != "" && strings.HasPrefix(o.long, name):
			found = append(found, o)
		}
	}
	if slices.ContainsFunc(found, func(o *option) bool { return !o.extension }) {
		return slices.DeleteFunc(found, func(o *option) bool { return o.extension })
	}
	return found
}

func (p *parser) missing() error {
	var names []string
	seen := map[string]bool{}
	for _, o := range p.options {
		switch {
		case !o.required:
		case o.group == "":
			if !p.found.has(o.key()) {
				names = append(names, o.key())
			}
		case !seen[o.group] && p.selected[o.group] == "":
			names = append(names, "["+strings.Join(memberTexts(p.options, o.group), ", ")+"]")
		}
		seen[o.group] = true
	}
	switch len(names) {
	case 0:
		return nil
	case 1:
		return usageErrorf("Missing required option: %s", names[0])
	default:
		return usageErrorf("Missing required options: %s", strings.Join(names, ", "))
	}
}

func memberTexts(options []option, group string) []string {
	var texts []string
	for _, o := range options {
		if o.group == group {
			texts = append(texts, "-"+o.short+" "+o.text)
		}
	}
	return texts
}

// unquote removes one pair of double quotes from a value.
func unquote(text string) string {
	if len(text) > 1 && strings.HasPrefix(text, `"`) && strings.HasSuffix(text, `"`) && !strings.Contains(text[1:len(text)-1], `"`) {
		return text[1 : len(text)-1]
	}
	return text
}

// help returns the usage line and the option descriptions of a command.
func help(program string, options []option) string {
	sorted := slices.SortedFunc(slices.Values(options), func(a, b option) int {
		return cmp.Compare(strings.ToLower(a.key()), strings.ToLower(b.key()))
	})
	var out strings.Builder
	wrap(&out, helpUsageTab, "usage: "+program+" "+usage(sorted))
	var columns []string
	width := 0
	for _, o := range sorted {
		column := " -" + o.short + ",--" + o.long
		if o.short == "" {
			column = "    --" + o.long
		}
		if o.arg {
			column += " <arg>"
		}
		columns = append(columns, column)
		width = max(width, len(column))
	}
	for i, o := range sorted {
		wrap(&out, width+helpColumnGap, fmt.Sprintf("%-*s%s", width+helpColumnGap, columns[i], o.text))
	}
	return out.String()
}

// usage returns the options of the usage line, including the extra spaces that Java prints after an option group.
func usage(sorted []option) string {
	var parts []string
	shown := map[string]bool{}
	for _, o := range sorted {
		switch {
		case o.group == "" && o.required:
			parts = append(parts, synopsis(o))
		case o.group == "":
			parts = append(parts, "["+synopsis(o)+"]")
		case shown[o.group]:
			parts = append(parts, "")
		default:
			shown[o.group] = true
			var members []string
			for _, m := range sorted {
				if m.group == o.group {
					members = append(members, synopsis(m))
				}
			}
			text := strings.Join(members, " | ")
			if !o.required {
				text = "[" + text + "]"
			}
			parts = append(parts, text)
		}
	}
	return strings.Join(parts, " ")
}

func synopsis(o option) string {
	name := "-" + o.short
	if o.short == "" {
		name = "--" + o.long
	}
	if o.arg {
		name += " <arg>"
	}
	return name
}

// wrap writes text in lines of at most helpWidth, indenting continuation lines by tab spaces.
func wrap(out *strings.Builder, tab int, text string) {
	for {
		at := len(text)
		if at > helpWidth {
			if at = strings.LastIndexByte(text[:helpWidth+1], ' '); at < tab {
				at = helpWidth
			}
		}
		out.WriteString(strings.TrimRight(text[:at], " ") + "\n")
		rest := strings.TrimSpace(text[at:])
		if rest == "" {
			return
		}
		text = strings.Repeat(" ", tab) + rest
	}
}
