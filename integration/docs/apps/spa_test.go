package apps

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// TestSinglePageApp navigates a Vite app that uses React Router and reloads a deep link. It then edits the
// source and checks that hot module replacement works over the development server's WebSocket.
func TestSinglePageApp(t *testing.T) {
	requirePrograms(t, "npm", "chromium")
	dir := copyExample(t, "spa")
	runCommand(t, dir, "npm", "ci", "--no-audit", "--no-fund")
	runCommand(t, dir, "npm", "run", "build")
	app := startExample(t, dir, map[string]int{"shop": 5, "shop-path": 5, "shop-built": 5})
	for _, c := range []struct {
		name, baseURL  string
		testsHotReload bool
	}{
		{"on its own host name", app.urlFor("shop.localhost", "/"), true},
		{"under a path", app.urlFor("localhost", "/function/shop-path/"), true},
		{"built, under a path", app.urlFor("localhost", "/function/shop-built/"), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := openBrowser(t)
			b.navigate(c.baseURL)
			b.waitForText("h1", "Welcome")
			b.click("a:nth-of-type(2)")
			b.waitForText("h1", "Item 42")
			b.expectURL(c.baseURL + "items/42")
			b.runActions("reloading the deep link", chromedp.Reload())
			b.waitForText("h1", "Item 42")
			if !c.testsHotReload {
				return
			}
			if _, err := evaluate[bool](b, "window.marked = true"); err != nil {
				t.Fatal(err)
			}
			file := filepath.Join(dir, "src", "App.jsx")
			source, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			edited := strings.Replace(string(source), "<h1>Item ", "<h1>Article ", 1)
			if err := os.WriteFile(file, []byte(edited), 0o600); err != nil {
				t.Fatal(err)
			}
			defer func() { _ = os.WriteFile(file, source, 0o600) }()
			b.waitForText("h1", "Article 42")
			if markerSurvived, err := evaluate[bool](b, "window.marked === true"); err != nil || !markerSurvived {
				t.Error("the page was loaded again; want the change in place")
			}
		})
	}
}
