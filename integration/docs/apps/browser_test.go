package apps

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// browser is one tab of headless Chromium, which resolves *.localhost by itself.
type browser struct {
	t   *testing.T
	ctx context.Context // chromedp keeps the tab in it
}

// openBrowser starts a browser with an empty profile. If APPS_SCREENSHOTS names a directory, a screenshot of
// the last page is saved there.
func openBrowser(t *testing.T) *browser {
	t.Helper()
	options := append(chromedp.DefaultExecAllocatorOptions[:], // append copies, because the slice has no spare capacity
		chromedp.ExecPath("chromium"), chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		chromedp.Flag("window-size", "1200,900"),
	)
	if os.Geteuid() == 0 { // Chromium does not start as root otherwise
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := chromedp.NewExecAllocator(context.WithoutCancel(t.Context()), options...)
	t.Cleanup(cancel)
	ctx, cancel = chromedp.NewContext(ctx)
	t.Cleanup(cancel)
	b := &browser{t, ctx}
	if err := chromedp.Do(ctx, chromedp.Navigate("about:blank")); err != nil {
		// the browser lives as long as this first context
		t.Fatalf("starting Chromium: %v", err)
	}
	t.Cleanup(func() {
		dir := os.Getenv("APPS_SCREENSHOTS")
		if dir == "" {
			return
		}
		ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
		defer cancel()
		if png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot()); err == nil {
			_ = os.WriteFile(filepath.Join(dir, strings.ReplaceAll(t.Name(), "/", "-")+".png"), png, 0o600)
		}
	})
	return b
}

// pageTimeout is long because the WordPress editor loads a hundred scripts.
const pageTimeout = 2 * time.Minute

// runActions runs steps in order. description identifies them in a failure message.
func (b *browser) runActions(description string, steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	for _, step := range steps {
		ctx, cancel := context.WithTimeout(b.ctx, pageTimeout)
		err := chromedp.Do(ctx, step)
		cancel()
		if err != nil {
			b.t.Fatalf("browser step %q failed: %v\n%s", description, err, b.describePage())
		}
	}
}

func (b *browser) navigate(address string) {
	b.t.Helper()
	b.runActions("opening "+address, chromedp.Navigate(address))
}

// click clicks the first element that the selector finds.
func (b *browser) click(selector string) {
	b.t.Helper()
	b.runActions("clicking "+selector, chromedp.Click(chromedp.CSS(selector)))
}

// fillField sets a form field's value. It does not simulate typing, because pages move the focus when they
// finish loading and keystrokes would go elsewhere.
func (b *browser) fillField(selector, text string) {
	b.t.Helper()
	b.runActions("waiting for "+selector, chromedp.WaitVisible(chromedp.CSS(selector)))
	b.waitForJS(fmt.Sprintf(`(field => {
		field.value = %s
		field.dispatchEvent(new Event('input', {bubbles: true}))
		field.dispatchEvent(new Event('change', {bubbles: true}))
		return true
	})(document.querySelector(%s))`, jsString(text), jsString(selector)))
}

// waitForText waits until the element contains want. It tolerates reloads and redirects.
func (b *browser) waitForText(selector, want string) {
	b.t.Helper()
	expression := fmt.Sprintf("document.querySelector(%s)?.innerText ?? ''", jsString(selector))
	err := cluster.Poll(b.ctx, pageTimeout, func() error {
		got, err := evaluate[string](b, expression)
		if err == nil && !strings.Contains(got, want) {
			err = fmt.Errorf("%s reads %q", selector, got)
		}
		return err
	})
	if err != nil {
		b.t.Fatalf("waiting for %q: %v\n%s", want, err, b.describePage())
	}
}

// waitForJS waits until a JavaScript expression is true.
func (b *browser) waitForJS(expression string) {
	b.t.Helper()
	err := cluster.Poll(b.ctx, pageTimeout, func() error {
		isTrue, err := evaluate[bool](b, expression)
		if err == nil && !isTrue {
			err = errors.New("it is false")
		}
		return err
	})
	if err != nil {
		b.t.Fatalf("waiting for %s: %v\n%s", expression, err, b.describePage())
	}
}

// expectURL fails the test unless the browser's current URL is want.
func (b *browser) expectURL(want string) {
	b.t.Helper()
	if got, err := evaluate[string](b, "location.href"); err != nil || got != want {
		b.t.Errorf("the browser is at %s (%v), want %s", got, err, want)
	}
}

// describePage returns the page's URL and text for failure messages.
func (b *browser) describePage() string {
	text, err := evaluate[string](b, "location.href + ' shows:\\n' + document.body?.innerText")
	if err != nil {
		return fmt.Sprintf("what the browser shows is unknown: %v", err)
	}
	return "the browser at " + text
}

// evaluate returns the value of a JavaScript expression in the page.
func evaluate[T any](b *browser, expression string) (T, error) {
	ctx, cancel := context.WithTimeout(b.ctx, 10*time.Second)
	defer cancel()
	return chromedp.Run(ctx, chromedp.Evaluate[T](expression))
}

// jsString quotes text as a JavaScript string literal.
func jsString(text string) string {
	out, _ := json.Marshal(text) // cannot fail for a string
	return string(out)
}
