package apikey

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const ciKey = "0123456789abcdef"

// ciHash is what sha256sum prints for ciKey.
var ciHash = fmt.Sprintf("%x", sha256.Sum256([]byte(ciKey)))

func writeFile(t *testing.T, file, content string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestExtractReadsBothHeaders(t *testing.T) {
	t.Parallel()
	sum := sha256.Sum256([]byte("hashed-key-of-a-partner"))
	file := filepath.Join(t.TempDir(), "keys")
	writeFile(t, file, "# who\nci "+ciKey+"\n\n partner\tsha256:"+hex.EncodeToString(sum[:])+"\n")
	keys, err := Open(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		header             http.Header
		want               string // the holder, or empty
		keepsAuthorization bool
	}{
		"header":           {http.Header{Header: {ciKey}}, "ci", false},
		"hashed":           {http.Header{Header: {"hashed-key-of-a-partner"}}, "partner", false},
		"bearer":           {http.Header{"Authorization": {"bearer " + ciKey}}, "ci", false},
		"the function's":   {http.Header{Header: {ciKey}, "Authorization": {"Bearer of-the-function"}}, "ci", true},
		"both ways":        {http.Header{Header: {ciKey}, "Authorization": {"BEARER  " + ciKey}}, "ci", false},
		"among others":     {http.Header{"Authorization": {"Bearer " + ciKey, "Basic x", "Bearer " + ciKey}}, "ci", true},
		"unknown":          {http.Header{"Authorization": {"Bearer 0123456789abcdeF"}}, "", true},
		"the hash":         {http.Header{Header: {"sha256:" + hex.EncodeToString(sum[:])}}, "", false},
		"basic":            {http.Header{"Authorization": {"Basic " + ciKey}}, "", true},
		"two":              {http.Header{Header: {ciKey, ciKey}}, "", false},
		"none":             {http.Header{}, "", false},
		"empty":            {http.Header{Header: {""}}, "", false},
		"larger than keys": {http.Header{Header: {strings.Repeat("a", maxKeyLength+1)}}, "", false},
	} {
		got, ok := keys.Extract(c.header)
		if got != c.want || ok != (c.want != "") {
			t.Errorf("%s: %q, %v", name, got, ok)
		}
		if strings.Contains(strings.Join(c.header["Authorization"], ","), "earer "+ciKey) {
			t.Errorf("%s: a function would see the key: %q", name, c.header)
		}
		if keepsAuthorization := c.header["Authorization"] != nil; keepsAuthorization != c.keepsAuthorization {
			t.Errorf("%s: Authorization stays: %v", name, keepsAuthorization)
		}
	}
	if _, ok := (*Keys)(nil).Extract(http.Header{Header: {ciKey}}); ok {
		t.Error("without a file there is a holder")
	}
}

func TestReloadKeepsPreviousKeysOnError(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "keys")
	writeFile(t, file, "ci "+ciKey+"\n")
	keys, err := Open(file, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ content, key, want string }{
		{"ci " + ciKey + "\nci new-key-of-the-ci\n", "new-key-of-the-ci", "ci"},
		{"ci short\n", "new-key-of-the-ci", "ci"},
		{"ci new-key-of-the-ci\n", ciKey, ""},
	} {
		writeFile(t, file, step.content)
		_ = keys.reloadAndLog()
		if got, _ := keys.Extract(http.Header{Header: {step.key}}); got != step.want {
			t.Errorf("with %q, %q is of %q", step.content, step.key, got)
		}
	}
}

func TestErrorsNameLineButNotKey(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		"":                                   "no key",
		"# only a comment\n":                 "no key",
		"ci\n":                               "line 1",
		"\nci tooshort\n":                    "line 2: the key has 8 characters",
		"ci two words-and-more-than-16\n":    "line 1",
		"ci sha256:abc\n":                    "64 hexadecimal",
		ciKey + " ci\n":                      "line 1: the key has 2 characters", // swapped
		ciHash + "  -\n":                     "line 1: expected the name",        // from sha256sum
		ciHash + "  keys-of-the-ci.txt\n":    "line 1: expected the name",
		"a " + ciKey + "\nb " + ciKey + "\n": "line 2: the key is that of another holder in line 1",
	} {
		_, _, err := parse(content)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", content, err, want)
		} else if strings.Contains(err.Error(), ciKey) || strings.Contains(err.Error(), ciHash) ||
			strings.Contains(err.Error(), "tooshort") {
			t.Errorf("%q: the error leaks a key: %v", content, err)
		}
	}
	if keys, err := Open("", nil); keys != nil || err != nil {
		t.Errorf("no file: %v, %v", keys, err)
	}
	if _, err := Open(filepath.Join(t.TempDir(), "none"), nil); err == nil {
		t.Error("a file that is missing is no error")
	}
}

func TestParseAcceptsCommonEncodingsAndSpellings(t *testing.T) {
	t.Parallel()
	for _, content := range []string{
		"# old\rci " + ciKey + "\r", "\xff\xfe" + strings.Join(strings.Split("ci "+ciKey+"\r\n", ""), "\x00") + "\x00",
		"\ufeffci " + ciKey + "\r\n", "ci: " + ciKey, "ci \"" + ciKey + "\"", "\tci\t'" + ciKey + "'\n",
		"ci SHA256:" + strings.ToUpper(ciHash), "ci sha256=" + ciHash, "ci sha-256:" + ciHash, "ci \"sha256:" + ciHash + "\"",
	} {
		all, notes, err := parse(content)
		if err != nil || len(notes.warnings)+len(notes.skipped) > 0 || len(all) != 1 ||
			all[sha256.Sum256([]byte(ciKey))] != "ci" {
			t.Errorf("%q: %d keys, %q, %v", content, len(all), notes, err)
		}
	}
	all, notes, err := parse("ci " + ciHash)
	if err != nil || len(notes.warnings) != 1 || strings.Contains(notes.warnings[0], ciHash) ||
		all[sha256.Sum256([]byte(ciHash))] != "ci" {
		t.Errorf("64 hexadecimal digits: %d keys, %q, %v", len(all), notes, err)
	}
}

// No error or warning may quote a secret from the file, however malformed the file is.
func TestMessagesNeverLeakKeys(t *testing.T) {
	t.Parallel()
	parts := []string{
		"ci", "ci:", ciKey, ciHash, "sha256:" + ciHash, "sha256:" + ciHash[:40], "short-secret", "sha256$" + ciHash, ",",
		"-", "#", " ", "\t", "\r\n", "\n", "\ufeff", "\"", "=", ":",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2_000 {
		var content strings.Builder
		for range random.IntN(12) {
			content.WriteString(parts[random.IntN(len(parts))] + []string{"", " "}[random.IntN(2)])
		}
		_, notes, err := parse(content.String())
		messages := fmt.Sprint(notes, err)
		for _, secret := range []string{ciKey, ciHash[:40], "short-secret"} {
			if strings.Contains(messages, secret) {
				t.Fatalf("%q: %s", content.String(), messages)
			}
		}
	}
}
