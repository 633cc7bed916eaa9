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

// holdersByHash maps the SHA-256 hash of each key to its holder. Looking up hashes keeps the timing from
// revealing anything about the keys.
type holdersByHash map[[sha256.Size]byte]string

// Keys holds the keys of one file. It is safe for concurrent use. A nil *Keys accepts no key.
type Keys struct {
	file    string
	log     *slog.Logger
	current atomic.Pointer[holdersByHash]
	content string // the file as last loaded; used only by reload
}

// Open loads a key file. If file is empty, it returns nil and no error.
func Open(file string, log *slog.Logger) (*Keys, error) {
	if file == "" {
		return nil, nil
	}
	k := &Keys{file: file, log: log}
	if _, err := k.reload(); err != nil {
		return nil, err
	}
	log.Info("API keys loaded", "file", file, "keys", len(*k.current.Load()))
	return k, nil
}

func (k *Keys) reload() (changed bool, err error) {
	raw, err := os.ReadFile(k.file)
	if err != nil {
		return false, fmt.Errorf("reading API keys: %w", err)
	}
	if k.current.Load() != nil && string(raw) == k.content {
		return false, nil
	}
	next, notes, err := parse(string(raw))
	if err != nil {
		return false, fmt.Errorf("reading API keys: %s: %w", k.file, err)
	}
	for _, text := range notes.warnings {
		k.log.Warn("suspicious line in the API key file", "file", k.file, "text", text)
	}
	for _, text := range notes.skipped {
		k.log.Error("invalid line in the API key file is skipped", "file", k.file, "text", text)
	}
	k.current.Store(&next)
	k.content = string(raw)
	return true, nil
}

// lineNotes are messages about lines that do not make the file unusable.
type lineNotes struct {
	warnings []string // the line is used, but was probably meant otherwise
	skipped  []string // the line is invalid, but earlier releases accepted it, so it must not prevent a start
}

// parse parses the content of a key file. Messages give only the line number, because what looks like a name
// may be a key.
func parse(content string) (all holdersByHash, notes lineNotes, err error) {
	all = holdersByHash{}
	lines := map[[sha256.Size]byte]int{}
	var errs []error
	n := 0
	addError := func(text string, args ...any) {
		errs = append(errs, fmt.Errorf("line %d: "+text, append([]any{n}, args...)...))
	}
	for line := range strings.Lines(typed.NormalizeFile(content)) {
		n++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) != 2 {
			addError("expected a name and a key, with a blank between them")
			continue
		}
		name, key := typed.Text(strings.TrimSuffix(fields[0], ":")), typed.Text(fields[1])
		sum := sha256.Sum256([]byte(key))
		digits, hashed := cutHashPrefix(key)
		switch {
		case isHash(name) || name == "":
			addError("expected the name of a holder first, and then a key or sha256: and its hash")
			continue
		case hashed && !isHash(digits):
			addError("expected 64 hexadecimal digits behind sha256:")
			continue
		case hashed:
			_, _ = hex.Decode(sum[:], []byte(digits))
		case len(key) < minKeyLength:
			addError("the key has %d characters, expected at least %d, behind the name of its holder", len(key), minKeyLength)
			continue
		}
		name = holderName(name)
		if problem := checkEntry(fields[0], name, key); problem != "" {
			notes.skipped = append(notes.skipped, fmt.Sprintf("line %d: %s", n, problem))
			continue
		}
		if isHash(key) {
			notes.warnings = append(notes.warnings,
				fmt.Sprintf("line %d: 64 hexadecimal digits are taken for a key; "+
					"if they are the SHA-256 of one, write sha256: before them", n))
		}
		if other, duplicate := all[sum]; duplicate && other != name {
			addError("the key is that of another holder in line %d, too", lines[sum])
			continue
		}
		all[sum], lines[sum] = name, n
	}
	if len(errs) == 0 && len(all) == 0 && len(notes.skipped) == 0 {
		errs = append(errs, errors.New(
			"there is no key in it: add a line with a name and a key (openssl rand -hex 24), or unset EDGE_API_KEYS_FILE"))
	}
	return all, notes, errors.Join(errs...)
}

// cutHashPrefix returns the text after a "sha256:" prefix, in any of its accepted spellings.
func cutHashPrefix(key string) (digits string, ok bool) {
	at := strings.IndexAny(key, ":=")
	if at < 0 || typed.Enum(key[:at], "sha256", "sha-256") < 0 {
		return "", false
	}
	return key[at+1:], true
}

func isHash(text string) bool {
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
		k.log.Info("API keys reloaded", "keys", len(*k.current.Load()))
	}
	return err
}

// Extract returns the holder of the key in Header or in Authorization: Bearer. It also removes every known
// key from Authorization, whether or not the route requires one, so that no function sees keys that grant
// access to others.
func (k *Keys) Extract(h http.Header) (name string, ok bool) {
	if k == nil {
		return "", false
	}
	if values := h[Header]; len(values) == 1 { // the proxy strips this header
		name, ok = k.lookupHolder(values[0])
	}
	credentials := h["Authorization"]
	for i := len(credentials) - 1; i >= 0; i-- {
		scheme, token, _ := strings.Cut(strings.TrimSpace(credentials[i]), " ")
		if !strings.EqualFold(scheme, "Bearer") {
			continue
		}
		holder, known := k.lookupHolder(strings.TrimSpace(token))
		if !known {
			continue
		}
		if !ok {
			name, ok = holder, true
		}
		h["Authorization"] = slices.Delete(slices.Clone(h["Authorization"]), i, i+1)
		if len(h["Authorization"]) == 0 {
			delete(h, "Authorization")
		}
	}
	return name, ok
}

// Version identifies one load of the key file. Compare versions with ==.
type Version struct{ holders *holdersByHash }

// Version returns the version of the keys that are currently in use.
func (k *Keys) Version() Version {
	if k == nil {
		return Version{}
	}
	return Version{k.current.Load()}
}

// Holder returns the name of a key's holder, or "" if the key is unknown.
func (k *Keys) Holder(key string) (name string) {
	if k != nil && key != "" {
		name, _ = k.lookupHolder(key)
	}
	return name
}

func (k *Keys) lookupHolder(key string) (name string, ok bool) {
	if len(key) > maxKeyLength {
		return "", false
	}
	name, ok = (*k.current.Load())[sha256.Sum256([]byte(key))]
	return name, ok
}

// IsAllowed reports whether the named holder is in the allowed list. An empty list allows every holder.
func IsAllowed(name string, allowed []string) bool {
	return len(allowed) == 0 || slices.Contains(allowed, name)
}
