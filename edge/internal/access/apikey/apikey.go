// Package apikey authenticates callers by API key. Keys are listed in a file, one per line, which is reloaded
// when it changes. Each line has the name of the key's holder and then either the key or its SHA-256 hash:
//
//	# holder   key
//	ci         4f1c…
//	partner    sha256:9b74c9897bac770ffc029102a200c5de…
//
// A key has at least 16 characters and no spaces. A holder may have several keys, which allows key rotation.
// An invalid line is skipped, and a file that is gone has no keys, so that a mistake never keeps a revoked key valid.
package apikey

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/shared/util/filepoll"
	"github.com/slimfaas/slimfaas/shared/util/notify"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

const (
	// Header is the request header for an API key. It is never forwarded to a function.
	Header = "Slimfaas-Api-Key"
	// minKeyLength is the minimum key length in bytes. Shorter keys could be guessed.
	minKeyLength = 16
	// maxKeyLength is the length in bytes above which a presented key is rejected without being hashed.
	maxKeyLength = 512
)

const noKeysProblem = "the file contains no keys: add a line with a name and a key (openssl rand -hex 24), " +
	"or unset EDGE_API_KEYS_FILE"

// holdersByHash maps the SHA-256 hash of each key to the name of its holder. Keys are looked up by hash, so
// that the duration of a lookup reveals nothing about them.
type holdersByHash map[[sha256.Size]byte]string

// Keys holds the keys of one file. It is safe for concurrent use. A nil *Keys accepts no key.
type Keys struct {
	path    string
	log     *slog.Logger
	current atomic.Pointer[keyFile]
	// wasUnusable is true if the previous reload found the file unreadable or empty. It is used only by reload.
	wasUnusable bool
}

// keyFile is one reading of the file. It is immutable.
type keyFile struct {
	content string
	holders holdersByHash
	lineDiagnostics
}

// Open loads a key file, which must be readable and have an entry. If file is empty, it returns nil and no error.
func Open(file string, log *slog.Logger) (*Keys, error) {
	if file == "" {
		return nil, nil
	}
	k := &Keys{path: file, log: log}
	loaded, isUnusable := k.read()
	if isUnusable {
		return nil, fmt.Errorf("reading API keys: %s: %s", file, loaded.problems[0])
	}
	k.apply(loaded)
	return k, nil
}

// read returns the file's valid keys and its problems. isUnusable is true if it is unreadable or has no entries.
func (k *Keys) read() (file *keyFile, isUnusable bool) {
	raw, err := os.ReadFile(k.path)
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return &keyFile{problems: []string{"the file cannot be read: " + pathErr.Err.Error()}}, true
	}
	file = &keyFile{content: string(raw)}
	if previous := k.current.Load(); previous != nil && len(previous.holders) > 0 && previous.content == file.content {
		return previous, false
	}
	file.holders, file.lineDiagnostics = parse(file.content)
	if len(file.holders)+len(file.problems) == 0 {
		file.problems = []string{noKeysProblem}
		return file, true
	}
	return file, false
}

// reload replaces the keys with those in the file. A file that is being replaced is missing or empty for a moment,
// so such a file revokes all keys only when it is seen twice in a row.
func (k *Keys) reload() {
	file, isUnusable := k.read()
	mayBeReplaced := isUnusable && !k.wasUnusable
	k.wasUnusable = isUnusable
	previous := k.current.Load()
	if !mayBeReplaced && (file.content != previous.content || !slices.Equal(file.problems, previous.problems)) {
		k.apply(file)
	}
}

func (k *Keys) apply(file *keyFile) {
	for _, text := range file.warnings {
		k.log.Warn("suspicious line in the API key file", "file", k.path, "text", text)
	}
	for _, text := range file.problems {
		k.log.Error("API key file is invalid; only the keys on its valid lines are accepted", "file", k.path, "text", text)
	}
	k.current.Store(file)
	k.log.Info("API keys loaded", "file", k.path, "keys", len(file.holders))
}

// maxReportedProblems bounds Problems, because the path may lead to another kind of file.
const maxReportedProblems = 10

// Problems returns the first reasons for which the file, or lines of it, give no keys.
func (k *Keys) Problems() (problems []string) {
	if k == nil {
		return nil
	}
	all := k.current.Load().problems
	for _, text := range all[:min(len(all), maxReportedProblems)] {
		problems = append(problems, k.path+": "+text)
	}
	return problems
}

// lineDiagnostics are messages about a file. They identify a line by its number and never quote it, because even its
// first field may be a secret key.
type lineDiagnostics struct {
	warnings []string // for lines that are used, but probably contain a mistake
	problems []string // for lines that are skipped, or for the whole file
}

// parse returns the keys on the valid lines of a key file.
func parse(content string) (holders holdersByHash, diagnostics lineDiagnostics) {
	holders = holdersByHash{}
	lineNumberByHash := map[[sha256.Size]byte]int{}
	lineNumber := 0
	addError := func(text string, args ...any) {
		problem := fmt.Sprintf("line %d: "+text, append([]any{lineNumber}, args...)...)
		diagnostics.problems = append(diagnostics.problems, problem)
	}
	for line := range strings.Lines(userinput.NormalizeFile(content)) {
		lineNumber++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) != 2 {
			addError("expected a name and a key, separated by a space")
			continue
		}
		name, key := userinput.Unquote(strings.TrimSuffix(fields[0], ":")), userinput.Unquote(fields[1])
		keyHash := sha256.Sum256([]byte(key))
		hexHash, isHashed := cutHashPrefix(key)
		switch {
		case isHexSHA256(name) || name == "":
			addError("expected a name, followed by a key or by sha256: and the key's hash")
			continue
		case isHashed && !isHexSHA256(hexHash):
			addError("expected 64 hexadecimal digits after sha256:")
			continue
		case isHashed:
			_, _ = hex.Decode(keyHash[:], []byte(hexHash))
		case len(key) < minKeyLength:
			addError(
				"the key has %d characters, expected at least %d (the name comes first, then the key)", len(key), minKeyLength)
			continue
		}
		name = trimHolderName(name)
		if problem := entrySkipReason(fields[0], name, key); problem != "" {
			addError("%s", problem)
			continue
		}
		if isHexSHA256(key) {
			diagnostics.warnings = append(diagnostics.warnings,
				fmt.Sprintf("line %d: treating 64 hexadecimal digits as a key; if they are a key's SHA-256 hash, prefix them "+
					"with sha256:", lineNumber))
		}
		if otherHolder, duplicate := holders[keyHash]; duplicate && otherHolder != name {
			addError("the same key is listed under another name on line %d", lineNumberByHash[keyHash])
			continue
		}
		holders[keyHash] = name
		lineNumberByHash[keyHash] = lineNumber
	}
	return holders, diagnostics
}

// cutHashPrefix returns the text after a "sha256:" prefix, in any of its accepted spellings.
func cutHashPrefix(key string) (hexHash string, ok bool) {
	separatorIndex := strings.IndexAny(key, ":=")
	if separatorIndex < 0 || userinput.EnumIndex(key[:separatorIndex], "sha256", "sha-256") < 0 {
		return "", false
	}
	return key[separatorIndex+1:], true
}

func isHexSHA256(text string) bool {
	raw, err := hex.DecodeString(text)
	return err == nil && len(raw) == sha256.Size
}

// Run polls the file every two seconds until ctx is done.
func (k *Keys) Run(ctx context.Context) error {
	for notify.Sleep(ctx, filepoll.Interval) {
		k.reload()
	}
	return nil
}

// AuthenticateAndStripKey returns the name of the holder of the API key that the request presents in Header or in
// Authorization: Bearer. It also deletes every known key from Authorization, whether or not the route
// requires one, so that a function never receives a key with which it could call other functions.
func (k *Keys) AuthenticateAndStripKey(h http.Header) (name string, ok bool) {
	if k == nil {
		return "", false
	}
	if values := h[Header]; len(values) == 1 { // not deleted here, because the proxy never forwards this header
		name, ok = k.lookupHolder(values[0])
	}
	authorizations := h["Authorization"]
	for i, authorization := range slices.Backward(authorizations) {
		scheme, token, _ := strings.Cut(strings.TrimSpace(authorization), " ")
		if !strings.EqualFold(scheme, "Bearer") {
			continue
		}
		holder, isKnown := k.lookupHolder(strings.TrimSpace(token))
		if !isKnown {
			continue
		}
		if !ok {
			name = holder
			ok = true
		}
		h["Authorization"] = slices.Delete(slices.Clone(h["Authorization"]), i, i+1)
		if len(h["Authorization"]) == 0 {
			delete(h, "Authorization")
		}
	}
	return name, ok
}

// HolderOf returns the name of a key's holder, or "" if the key is unknown.
func (k *Keys) HolderOf(key string) (name string) {
	if k != nil && key != "" {
		name, _ = k.lookupHolder(key)
	}
	return name
}

func (k *Keys) lookupHolder(key string) (name string, ok bool) {
	if len(key) > maxKeyLength {
		return "", false
	}
	name, ok = k.current.Load().holders[sha256.Sum256([]byte(key))]
	return name, ok
}
