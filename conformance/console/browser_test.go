// SPDX-License-Identifier: Apache-2.0

// Drives headless Chromium, using only the keyboard.

package console_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"

	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/stretchr/testify/require"

	"rocketd/conformance/target"
	"rocketd/internal/testing/testkit"
)

var closeChromium = func() {}

// chromium is shared by all tests.
var chromium = sync.OnceValues(func() (context.Context, error) {
	program, err := exec.LookPath(cmp.Or(os.Getenv("CHROMIUM"), "chromium"))
	if err != nil {
		return nil, err
	}
	all, end := chromedp.NewExecAllocator(context.Background(), append(chromedp.DefaultExecAllocatorOptions[:],
		chromedp.ExecPath(program), chromedp.DisableGPU, chromedp.WSURLReadTimeout(target.WaitTimeout), chromedp.Flag("no-sandbox", os.Geteuid() == 0),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true), chromedp.Flag("accept-lang", "en"),
		chromedp.Flag("no-proxy-server", true), chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))...)
	ctx, _ := chromedp.NewContext(all)
	closeChromium = func() { chromedp.Cancel(ctx); end() }
	return ctx, chromedp.Do(ctx)
})

type tab struct {
	*site
	ctx context.Context
}

type object = map[string]any

// newTab opens a tab with its own cookies. A dialog, script error, CSP violation or request to another host fails the test.
func (s *site) newTab() *tab {
	browser, err := chromium()
	if errors.Is(err, exec.ErrNotFound) && os.Getenv("CI") == "" {
		s.t.Skip("chromium is not on the PATH, and CHROMIUM is not set")
	}
	require.NoError(s.t, err)
	ctx, closeTab := chromedp.NewContext(browser, chromedp.WithNewWindow(true), chromedp.WithNewBrowserContext())
	require.NoError(s.t, chromedp.Do(ctx))
	ctx, cancel := context.WithTimeout(ctx, 2*target.WaitTimeout)
	faults := new(testkit.LogBuffer)
	s.t.Cleanup(func() { closeTab(); cancel(); require.Empty(s.t, faults.String()) })
	require.NoError(s.t, chromedp.Listen(ctx, func(event any) {
		switch e := event.(type) {
		case *page.EventJavascriptDialogOpening, *runtime.EventExceptionThrown:
			json.NewEncoder(faults).Encode(e)
			cancel()
		case *cdplog.EventEntryAdded:
			if e.Entry.Source == "security" {
				fmt.Fprintln(faults, e.Entry.Text)
			}
		case *network.EventRequestWillBeSent:
			if !strings.HasPrefix(e.Request.URL, s.url) && !strings.HasPrefix(e.Request.URL, "data:") { // the browser's own icons
				fmt.Fprintln(faults, "a request to", e.Request.URL)
			}
		}
	}))
	b := &tab{s, ctx}
	b.call("Emulation.setFocusEmulationEnabled", object{"enabled": true}, nil)
	b.setViewport(1280, "light")
	return b
}

func (b *tab) call(method string, params object, result any) {
	b.t.Helper()
	require.NoError(b.t, chromedp.FromContext(b.ctx).Target.Call(b.ctx, method, params, result), method)
}

func (b *tab) do(step chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	require.NoError(b.t, chromedp.Do(b.ctx, step))
}

func (b *tab) eval(script string) string {
	text, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](script))
	if err != nil { // this also happens during navigation
		return err.Error()
	}
	return text
}

func (b *tab) setViewport(width int64, scheme string) {
	b.do(chromedp.EmulateViewport(width, 400))
	b.call("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

func (b *tab) script(on bool) {
	b.call("Emulation.setScriptExecutionDisabled", object{"value": !on}, nil)
}
func (b *tab) open(path string) { b.t.Helper(); b.do(chromedp.Navigate(b.url + path)) }
func (b *tab) keys(keys string) { b.t.Helper(); b.do(chromedp.KeyEvent(keys)) }

// sees waits until the page text, with whitespace collapsed, matches pattern.
func (b *tab) sees(pattern string) {
	b.t.Helper()
	var text string
	b.until(func() string { return pattern + " in " + text }, func() bool {
		text = strings.Join(strings.Fields(b.eval(`document.readyState == "complete" ? document.body.innerText : ""`)), " ")
		return regexp.MustCompile(pattern).MatchString(text)
	})
}

// tabTo presses Tab until a control in <main> that contains text has the focus.
func (b *tab) tabTo(text string) {
	b.t.Helper()
	b.tabUntil(text, `document.querySelector("main :focus")?.textContent ?? ""`)
}

// tabUntil presses Tab until the result of script contains text.
func (b *tab) tabUntil(text, script string) {
	b.t.Helper()
	for range 80 {
		b.keys(kb.Tab)
		if strings.Contains(b.eval(script), text) {
			return
		}
	}
	b.t.Fatalf("Tab does not reach %q: %s", text, b.eval("document.body.innerText"))
}

// choose focuses a control, presses Enter, and waits until the page matches then.
func (b *tab) choose(text, then string) {
	b.t.Helper()
	b.tabTo(text)
	// keys sends the character as a separate event, which would activate whatever the page has focused meanwhile.
	b.call("Input.dispatchKeyEvent", object{"type": "keyDown", "key": "Enter", "code": "Enter", "windowsVirtualKeyCode": 13, "text": "\r"}, nil)
	b.call("Input.dispatchKeyEvent", object{"type": "keyUp", "key": "Enter", "code": "Enter", "windowsVirtualKeyCode": 13}, nil)
	b.sees(then)
}

// screenshot overwrites name.png in the folder $SCREENSHOTS if that file exists. Create an empty file to add a picture.
// With $ALL_SCREENSHOTS, it writes every picture.
func (b *tab) screenshot(name string) {
	file := filepath.Join(os.Getenv("SCREENSHOTS"), name+".png")
	if _, err := os.Stat(file); err == nil || os.Getenv("ALL_SCREENSHOTS") != "" {
		b.until(func() string { return "the charts" }, func() bool {
			return b.eval(`String(typeof uPlot == "undefined" || document.querySelector("#charts .notes li") != null)`) == "true"
		})
		picture, err := chromedp.Run(b.ctx, chromedp.FullScreenshot(100))
		require.NoError(b.t, errors.Join(err, os.WriteFile(file, picture, 0o644)))
	}
}
