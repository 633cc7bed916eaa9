package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// waitTimeout limits every wait that has no specific limit.
const waitTimeout = testkit.Deadline

// browser is a headless Chromium that resolves *.example.org and evil.example to loopback.
type browser struct {
	t   testing.TB
	ctx context.Context // chromedp keeps the browser in it
}

// startBrowser starts Chromium. If none is installed it skips the test, or fails it in CI.
func startBrowser(t testing.TB) browser {
	t.Helper()
	binary := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome"} {
		if path, err := exec.LookPath(name); err == nil && binary == "" {
			binary = path
		}
	}
	if binary == "" {
		if os.Getenv("CI") == "true" {
			t.Fatal("there is no browser (apt-get install chromium)")
		}
		t.Skip("there is no browser (apt-get install chromium)")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], // append copies, because the slice has no spare capacity
		chromedp.ExecPath(binary), chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("host-resolver-rules", "MAP evil.example 127.0.0.1, MAP *.example.org 127.0.0.1"),
		chromedp.WindowSize(1280, 900),
	)
	if os.Geteuid() == 0 { // Chromium does not start as root otherwise
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		// the browser lives as long as this first tab
		t.Fatalf("starting the browser: %v", err)
	}
	return browser{t, ctx}
}

// tab is a browser tab.
type tab struct {
	t     testing.TB
	ctx   context.Context // chromedp keeps the tab in it
	close context.CancelFunc
}

// newTab opens an empty tab.
func (b browser) newTab() tab {
	b.t.Helper()
	ctx, cancel := chromedp.NewContext(b.ctx)
	b.t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil { // the first call's context owns the tab, so it must have no timeout
		b.t.Fatalf("opening a tab: %v", err)
	}
	return tab{b.t, ctx, cancel}
}

// openURL opens address in a new tab, as if typed into the address bar.
func (b browser) openURL(address string) tab {
	b.t.Helper()
	page := b.newTab()
	page.runActions("opening "+address, chromedp.Navigate(address))
	return page
}

// openDashboard is like openURL, but fails the test if the page throws an exception, violates its Content
// Security Policy or requests another origin.
func (b browser) openDashboard(address string) tab {
	b.t.Helper()
	page := b.newTab()
	pageURL, err := url.Parse(address)
	if err != nil {
		b.t.Fatal(err)
	}
	var mu sync.Mutex
	var violations []string
	err = chromedp.Listen(page.ctx, func(event any) {
		violation := ""
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			violation = "an exception: " + e.ExceptionDetails.Text
			if e.ExceptionDetails.Exception != nil {
				violation += " " + e.ExceptionDetails.Exception.Description
			}
		case *log.EventEntryAdded:
			if e.Entry.Source == "security" || strings.Contains(e.Entry.Text, "Content Security Policy") {
				violation = e.Entry.Text
			}
		case *network.EventRequestWillBeSent:
			if requestURL, err := url.Parse(e.Request.URL); err != nil ||
				requestURL.Scheme != "data" && requestURL.Host != pageURL.Host {
				violation = "a request to " + e.Request.URL
			}
		}
		if violation != "" {
			mu.Lock()
			defer mu.Unlock()
			violations = append(violations, violation)
		}
	})
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		for _, violation := range violations {
			b.t.Errorf("the page made %s", violation)
		}
	})
	page.runActions("opening "+address, chromedp.Navigate(address))
	return page
}

// runActions runs steps in order. description identifies them in a failure message.
func (ta tab) runActions(description string, steps ...chromedp.Action[chromedp.Void]) {
	ta.t.Helper()
	ctx, cancel := context.WithTimeout(ta.ctx, waitTimeout)
	defer cancel()
	if err := chromedp.Do(ctx, steps...); err != nil {
		ta.t.Fatalf("%s: %v\n%s", description, err, ta.visibleText())
	}
}

// pressKeys presses keys in order. As with a real keyboard, no text is typed if the page handles the key
// itself, whereas chromedp.KeyEvent would type it anyway.
func (ta tab) pressKeys(keys string) {
	ta.t.Helper()
	for _, key := range keys {
		events := kb.Encode(key)
		keyDown, keyUp := events[0], events[len(events)-1]
		if len(events) > 2 {
			keyDown.Text = events[1].Text
			keyDown.UnmodifiedText = events[1].UnmodifiedText
		}
		for _, event := range []*input.DispatchKeyEventParams{keyDown, keyUp} {
			if _, err := chromedp.Call(ta.ctx, input.DispatchKeyEvent, *event); err != nil {
				ta.t.Fatalf("pressing %q: %v", key, err)
			}
		}
	}
}

// focusElement waits for an element that matches selector and focuses it.
func (ta tab) focusElement(selector string) {
	ta.t.Helper()
	ta.waitFor(selector+" has the focus",
		"((e) => (e?.focus(), e === document.activeElement))(document.querySelector("+jsString(selector)+"))")
}

// waitFor evaluates a JavaScript expression until it is true. Tests also use it to act on the page, through
// expressions with side effects.
func (ta tab) waitFor(description, expression string) {
	ta.t.Helper()
	if err := cluster.Await(ta.ctx, waitTimeout, ta.jsCheck(expression)); err != nil {
		ta.t.Fatalf("%s: %v\n%s", description, err, ta.visibleText())
	}
}

// jsCheck returns a check that fails unless the JavaScript expression is true.
func (ta tab) jsCheck(expression string) func() error {
	return func() error {
		isTrue, err := evaluate[bool](ta, expression)
		if err == nil && !isTrue {
			err = errors.New("not true: " + expression)
		}
		return err
	}
}

// visibleText returns the page's URL and text for failure messages.
func (ta tab) visibleText() string {
	text, err := evaluate[string](ta, "location.href + ' says:\\n' + document.body?.innerText")
	if err != nil {
		return fmt.Sprintf("cannot read the page: %v", err)
	}
	return text
}

// emulateDisplay sets the viewport and the color scheme, "light" or "dark".
func (ta tab) emulateDisplay(width, height int64, scale float64, scheme string) {
	ta.t.Helper()
	ta.runActions("sizing the window", chromedp.EmulateViewport(width, height, chromedp.EmulateScale(scale)))
	_, err := chromedp.Call(ta.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{
		Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}},
	})
	if err != nil {
		ta.t.Fatalf("choosing %s: %v", scheme, err)
	}
}

// evaluate returns the value of a JavaScript expression, awaiting it if it is a promise.
func evaluate[T any](page tab, expression string) (T, error) {
	ctx, cancel := context.WithTimeout(page.ctx, waitTimeout)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
}

// pause sleeps to pace load or span a measurement. Use waitFor to wait for a condition.
func pause(d time.Duration) { <-time.After(d) }

// jsString quotes text as a JavaScript string literal.
func jsString(text string) string {
	out, _ := json.Marshal(text) // cannot fail for a string
	return string(out)
}
