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
		"key header":           {http.Header{Header: {ciKey}}, "ci", false},
		"key stored as a hash": {http.Header{Header: {"hashed-key-of-a-partner"}}, "partner", false},
		"bearer token":         {http.Header{"Authorization": {"bearer " + ciKey}}, "ci", false},
		"function's own bearer token is kept": {http.Header{
			Header: {ciKey}, "Authorization": {"Bearer of-the-function"},
		}, "ci", true},
		"key in both headers": {http.Header{
			Header: {ciKey}, "Authorization": {"BEARER  " + ciKey},
		}, "ci", false},
		"key among other credentials": {http.Header{
			"Authorization": {"Bearer " + ciKey, "Basic x", "Bearer " + ciKey},
		}, "ci", true},
		"unknown key":               {http.Header{"Authorization": {"Bearer 0123456789abcdeF"}}, "", true},
		"hash presented as the key": {http.Header{Header: {"sha256:" + hex.EncodeToString(sum[:])}}, "", false},
		"Basic scheme is ignored":   {http.Header{"Authorization": {"Basic " + ciKey}}, "", true},
		"repeated key header":       {http.Header{Header: {ciKey, ciKey}}, "", false},
		"no key":                    {http.Header{}, "", false},
		"empty key":                 {http.Header{Header: {""}}, "", false},
		"oversized key":             {http.Header{Header: {strings.Repeat("a", maxKeyLength+1)}}, "", false},
	} {
		got, ok := keys.AuthenticateAndStripKey(c.header)
		if got != c.want {
			t.Errorf("%s: holder from AuthenticateAndStripKey() = %q, want %q", name, got, c.want)
		}
		if wantOK := c.want != ""; ok != wantOK {
			t.Errorf("%s: ok from AuthenticateAndStripKey() = %t, want %t", name, ok, wantOK)
		}
		if strings.Contains(strings.Join(c.header["Authorization"], ","), "earer "+ciKey) {
			t.Errorf("%s: a function would see the key: %q", name, c.header)
		}
		if keepsAuthorization := c.header["Authorization"] != nil; keepsAuthorization != c.keepsAuthorization {
			t.Errorf("%s: Authorization stays: %v", name, keepsAuthorization)
		}
	}
	if _, ok := (*Keys)(nil).AuthenticateAndStripKey(http.Header{Header: {ciKey}}); ok {
		t.Error("without a file there is a holder")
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
		ciKey + " ci\n":                      "line 1: the key has 2 characters",     // name and key swapped
		ciHash + "  -\n":                     "line 1: expected a name, followed by", // from sha256sum
		ciHash + "  keys-of-the-ci.txt\n":    "line 1: expected a name, followed by",
		"a " + ciKey + "\nb " + ciKey + "\n": "line 2: the same key is listed under another name on line 1",
	} {
		file := filepath.Join(t.TempDir(), "keys")
		writeFile(t, file, content)
		keys, err := Open(file, slog.New(slog.DiscardHandler))
		messages := fmt.Sprint(keys.Problems(), err)
		if !strings.Contains(messages, want) {
			t.Errorf("messages for %q = %s, want %q", content, messages, want)
		}
		if strings.Contains(messages, ciKey) || strings.Contains(messages, ciHash) || strings.Contains(messages, "tooshort") {
			t.Errorf("messages for %q = %s, want them without a key", content, messages)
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
		holders, diagnostics := parse(content)
		if len(diagnostics.warnings)+len(diagnostics.problems) > 0 || len(holders) != 1 ||
			holders[sha256.Sum256([]byte(ciKey))] != "ci" {
			t.Errorf("parse(%q) = %d keys, %q, want the key of ci", content, len(holders), diagnostics)
		}
	}
	holders, diagnostics := parse("ci " + ciHash)
	if len(diagnostics.problems) > 0 || len(diagnostics.warnings) != 1 ||
		strings.Contains(diagnostics.warnings[0], ciHash) ||
		holders[sha256.Sum256([]byte(ciHash))] != "ci" {
		t.Errorf("64 hexadecimal digits: %d keys, %q, want one key and a warning", len(holders), diagnostics)
	}
}

// No error or warning may quote a secret from the file, however malformed the file is.
func TestMessagesNeverLeakKeys(t *testing.T) {
	t.Parallel()
	fragments := []string{
		"ci", "ci:", ciKey, ciHash, "sha256:" + ciHash, "sha256:" + ciHash[:40], "short-secret", "sha256$" + ciHash, ",",
		"-", "#", " ", "\t", "\r\n", "\n", "\ufeff", "\"", "=", ":",
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2_000 {
		var content strings.Builder
		for range random.IntN(12) {
			content.WriteString(fragments[random.IntN(len(fragments))] + []string{"", " "}[random.IntN(2)])
		}
		_, diagnostics := parse(content.String())
		messages := fmt.Sprint(diagnostics)
		for _, secret := range []string{ciKey, ciHash[:40], "short-secret"} {
			if strings.Contains(messages, secret) {
				t.Fatalf("messages of parse(%q) = %s, want them without the secret %q", content.String(), messages, secret)
			}
		}
	}
}
