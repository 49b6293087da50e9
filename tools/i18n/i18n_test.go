// SPDX-License-Identifier: Apache-2.0

package i18n

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestValuesAreFormattedAndEscaped(t *testing.T) {
	for want, value := range map[string]any{
		"-123,456":                         int64(-123456),
		"1 queue, 1,001 queues":            List{T("{1} {1|queue|queues}", 1), T("{1} {1|queue|queues}", 1001)},
		"119 s, 12 min, 41 days":           List{119 * time.Second, 12 * time.Minute, 1000 * time.Hour},
		"0, 0.5, 2,140":                    List{0.0, 0.5, 2140.2},
		"{2} and b":                        T("{1} and {2}", "{2}", "b"),
		"订单<U+202E><U+001B><0xFF><U+000A>": "订单\u202e\x1b\xff\n",
		"a\n\tb<U+0000>":                   Lines("a\r\n\tb\x00"),
		strings.Repeat("é", 500) + "…":     strings.Repeat("é", 1<<20),
	} {
		require.Equal(t, want, English.Text(value))
	}
	require.Equal(t, "12 分钟", Chinese.Text(12*time.Minute))
}

func TestCommandIsQuotedForTheShell(t *testing.T) {
	words := []string{"%DLQ%a|b", "", "it's $HOME", "#x", "~", "*", "a\nb", `\"`}
	out, err := exec.Command("sh", "-c", `mqadmin() { printf '[%s]' "$@"; }; `+Command(words...)).Output()
	require.NoError(t, err)
	require.Equal(t, "["+strings.Join(words, "][")+"]", string(out))
}

// Each i18n.T call passes as many values as its format uses, and has a line in zh.txt with the same placeholders.
func TestEverySentenceIsTranslated(t *testing.T) {
	slots := func(form string) []string {
		return slices.Compact(slices.Sorted(slices.Values(regexp.MustCompile(`\{\d`).FindAllString(form, -1))))
	}
	used := map[string]bool{}
	check := func(form string, values int) {
		require.Len(t, slots(form), values, form)
		if translated := chinese()[form]; translated != "" {
			require.Equal(t, slots(form), slots(translated), form)
		} else if !used[form] {
			t.Errorf("zh.txt lacks: %s", form)
		}
		used[form] = true
	}
	for _, pattern := range []string{"../*/*.go", "../console/assets/*.html"} {
		files, _ := filepath.Glob(pattern)
		for _, file := range files {
			text, err := os.ReadFile(file)
			require.NoError(t, err)
			for _, found := range regexp.MustCompile(`\{\{t "([^"]+)"\}\}`).FindAllSubmatch(text, -1) {
				if strings.HasSuffix(file, ".html") {
					check(string(found[1]), 0)
				}
			}
			if strings.HasSuffix(file, ".go") && !strings.HasSuffix(file, "_test.go") {
				sentences(t, text, check)
			}
		}
	}
	for form := range chinese() {
		if !used[form] {
			t.Errorf("zh.txt has an unused line: %s", form)
		}
	}
}

func TestEachSentenceAndTermHasOneTranslation(t *testing.T) {
	for line := range strings.Lines(chineseFile) {
		english, translated, _ := strings.Cut(strings.TrimSpace(line), " => ")
		if translated != chinese()[english] {
			t.Errorf("zh.txt has several translations of: %s", english)
		}
		for synonym, term := range map[string]string{"积压": "堆积", "消费者组": "消费组", "消息路由": "跨集群复制", "重新消费": "重新投递", "修复原因": "排除故障"} {
			if strings.Contains(translated, synonym) {
				t.Errorf("zh.txt has %s instead of %s: %s", synonym, term, english)
			}
		}
	}
}

func sentences(t *testing.T, source []byte, each func(form string, values int)) {
	file, err := parser.ParseFile(token.NewFileSet(), "", source, 0)
	require.NoError(t, err)
	for node := range ast.Preorder(file) {
		call, ok := node.(*ast.CallExpr)
		if !ok || strings.TrimPrefix(string(source[call.Pos()-1:call.Lparen-1]), "i18n.") != "T" {
			continue
		}
		if literal, ok := call.Args[0].(*ast.BasicLit); ok {
			form, _ := strconv.Unquote(literal.Value)
			each(form, len(call.Args)-1)
		}
	}
}
