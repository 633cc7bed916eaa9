// Package docpage reads code blocks from the manual, so that tests run what readers type.
package docpage

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// Blocks returns the code blocks in the given language between a heading and the next heading. It fails the test if
// there is none.
func Blocks(t testing.TB, path, heading, language string) (blocks []string) {
	t.Helper()
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(page), "\n"+heading+"\n")
	section, _, _ := strings.Cut(text, "\n#")
	for _, match := range regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, match[1])
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no %s block under %q", path, language, heading)
	}
	return blocks
}
