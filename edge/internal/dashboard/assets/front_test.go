package assets_test

import (
	"bytes"
	"compress/gzip"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	assets "github.com/slimfaas/slimfaas/edge/internal/dashboard/assets"
)

// TestThePageIsSmall: all its files have 60 KB at most when they are compressed.
func TestThePageIsSmall(t *testing.T) {
	t.Parallel()
	entries, err := os.ReadDir("page")
	if err != nil {
		t.Fatal(err)
	}
	var compressed bytes.Buffer
	for _, entry := range entries {
		if strings.HasPrefix(entry.Name(), "LICENSE") {
			continue
		}
		zip := gzip.NewWriter(&compressed)
		if _, err := zip.Write(get(t, entry.Name())); err != nil || zip.Close() != nil {
			t.Fatal(err)
		}
	}
	if n := compressed.Len(); n > 60_000 {
		t.Errorf("the page has %d bytes", n)
	}
}

// TestTheFirstRowsNeedFewFiles: a browser asks at once for all modules that the first rows need, and for no others.
func TestTheFirstRowsNeedFewFiles(t *testing.T) {
	t.Parallel()
	imports := regexp.MustCompile(`(?m)^import .* from "\./(.+)";$`)
	want := []string{"app.js"}
	for i := 0; i < len(want); i++ {
		for _, found := range imports.FindAllSubmatch(get(t, want[i]), -1) {
			if name := string(found[1]); !slices.Contains(want, name) {
				want = append(want, name)
			}
		}
	}
	var asked []string
	for _, found := range regexp.MustCompile(`"front/(.+\.js)"`).FindAllSubmatch(get(t, "index.html"), -1) {
		asked = append(asked, string(found[1]))
	}
	slices.Sort(want)
	slices.Sort(asked)
	if len(want) < 2 || !slices.Equal(asked, want) {
		t.Errorf("index.html asks for %v, and the first rows need %v", asked, want)
	}
}

func get(t *testing.T, name string) []byte {
	t.Helper()
	w := httptest.NewRecorder()
	if !assets.Serve(w, httptest.NewRequest("GET", "/", nil), name) || w.Code != 200 {
		t.Fatalf("%s is not served: %d", name, w.Code)
	}
	return w.Body.Bytes()
}
