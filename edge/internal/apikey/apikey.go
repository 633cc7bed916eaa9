// Package apikey authenticates callers by API key. Keys are listed in a file, one per line, which is reloaded
// when it changes. Each line has the name of the key's holder and then either the key or its SHA-256 hash:
//
//	# holder   key
//	ci         4f1c…
//	partner    sha256:9b74c9897bac770ffc029102a200c5de…
//
// A key has at least 16 characters and no spaces. A holder may have several keys, which allows key rotation.
package apikey

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/slimfaas/slimfaas/shared/reload"
	"github.com/slimfaas/slimfaas/shared/typed"
)

const (
	// Header is the request header for an API key. It is never forwarded to a function.
	Header = "Slimfaas-Api-Key"
	// minKeyLength is the minimum key length in bytes. Shorter keys could be guessed.
	minKeyLength = 16
	// maxKeyLength is the length in bytes above which a presented key is rejected without being hashed.
	maxKeyLength = 512
)

var errNoKeys = errors.New(
	"the file contains no keys: add a line with a name and a key (openssl rand -hex 24), or unset EDGE_API_KEYS_FILE")

// holdersByHash maps the SHA-256 hash of each key to the name of its holder. Keys are looked up by hash, so
// that the duration of a lookup reveals nothing about them.
type holdersByHash map[[sha256.Size]byte]string

// Keys holds the keys of one file. It is safe for concurrent use. A nil *Keys accepts no key.
type Keys struct {
	path          string
	log           *slog.Logger
	holders       atomic.Pointer[holdersByHash]
	loadedContent string // the file as last loaded; used only by reload
	hadNoKeys     bool   // the previous reload found no keys in the file
}

// Open loads a key file. If file is empty, it returns nil and no error.
func Open(file string, log *slog.Logger) (*Keys, error) {
	if file == "" {
		return nil, nil
	}
	k := &Keys{path: file, log: log}
	if _, err := k.reload(); err != nil {
		return nil, err
	}
	log.Info("API keys loaded", "file", file, "keys", len(*k.holders.Load()))
	return k, nil
}

// reload reads the file and, if its content has changed, replaces the keys. After an error, the previous keys
// stay in use. A file without keys revokes them all if it is seen twice in a row, because a file that is being
// rewritten is empty for a moment.
func (k *Keys) reload() (changed bool, err error) {
	defer func() { k.hadNoKeys = errors.Is(err, errNoKeys) }()
	raw, err := os.ReadFile(k.path)
	if err != nil {
		return false, fmt.Errorf("reading API keys: %w", err)
	}
	if k.holders.Load() != nil && string(raw) == k.loadedContent {
		return false, nil
	}
	holders, diagnostics, err := parse(string(raw))
	if errors.Is(err, errNoKeys) && k.hadNoKeys {
		k.log.Warn("all API keys are revoked; add a key before the edge restarts", "file", k.path)
	} else if err != nil {
		return false, fmt.Errorf("reading API keys: %s: %w", k.path, err)
	}
	for _, text := range diagnostics.warnings {
		k.log.Warn("suspicious line in the API key file", "file", k.path, "text", text)
	}
	for _, text := range diagnostics.skipReasons {
		k.log.Error("skipping an invalid line in the API key file", "file", k.path, "text", text)
	}
	k.holders.Store(&holders)
	k.loadedContent = string(raw)
	return true, nil
}

// lineDiagnostics are messages about lines that do not make the file unusable.
type lineDiagnostics struct {
	warnings    []string // for lines that are used, but probably contain a mistake
	skipReasons []string // for invalid lines that are skipped, not fatal, because existing files may have them
}

// parse parses the content of a key file. Errors and diagnostics identify a line by its number and never
// quote it, because even its first field may be a secret key.
func parse(content string) (holders holdersByHash, diagnostics lineDiagnostics, err error) {
	holders = holdersByHash{}
	lineNumberByHash := map[[sha256.Size]byte]int{}
	var errs []error
	lineNumber := 0
	addError := func(text string, args ...any) {
		errs = append(errs, fmt.Errorf("line %d: "+text, append([]any{lineNumber}, args...)...))
	}
	for line := range strings.Lines(typed.NormalizeFile(content)) {
		lineNumber++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) != 2 {
			addError("expected a name and a key, separated by a space")
			continue
		}
		name, key := typed.Unquote(strings.TrimSuffix(fields[0], ":")), typed.Unquote(fields[1])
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
			diagnostics.skipReasons = append(diagnostics.skipReasons, fmt.Sprintf("line %d: %s", lineNumber, problem))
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
	if len(errs) == 0 && len(holders) == 0 && len(diagnostics.skipReasons) == 0 {
		errs = append(errs, errNoKeys)
	}
	return holders, diagnostics, errors.Join(errs...)
}

// cutHashPrefix returns the text after a "sha256:" prefix, in any of its accepted spellings.
func cutHashPrefix(key string) (hexHash string, ok bool) {
	separatorIndex := strings.IndexAny(key, ":=")
	if separatorIndex < 0 || typed.EnumIndex(key[:separatorIndex], "sha256", "sha-256") < 0 {
		return "", false
	}
	return key[separatorIndex+1:], true
}

func isHexSHA256(text string) bool {
	raw, err := hex.DecodeString(text)
	return err == nil && len(raw) == sha256.Size
}

// Run polls the file every two seconds until ctx is done. If the file becomes invalid, it logs the error once
// and keeps the previous keys.
func (k *Keys) Run(ctx context.Context) error {
	reload.Watch(ctx, k.reloadAndLog, func(err error) {
		k.log.Error("API key file is invalid; keeping the previous keys", "err", err)
	})
	return nil
}

func (k *Keys) reloadAndLog() error {
	changed, err := k.reload()
	if changed {
		k.log.Info("API keys reloaded", "keys", len(*k.holders.Load()))
	}
	return err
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
	name, ok = (*k.holders.Load())[sha256.Sum256([]byte(key))]
	return name, ok
}
