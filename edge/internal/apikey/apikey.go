// Package apikey checks the keys that callers show. Keys stand in a file, one a line, and are read again when it changes:
//
//	# name     key, or the SHA-256 of it
//	ci         4f1c…at least 16 characters, no blanks
//	partner    sha256:9b74c9897bac770ffc029102a200c5de…
//
// Several lines may have one name, while a new key replaces an old one.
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
	// Header carries a key. It never reaches a function.
	Header = "Slimfaas-Api-Key"
	// shortest a key may be, in bytes: shorter ones are guessed.
	shortest = 16
	// longest is what a caller may show, in bytes; more is no key.
	longest = 512
)

// holders by the SHA-256 of their keys: looking one up takes a time that tells nothing of the keys.
type holders map[[sha256.Size]byte]string

// Keys of one file. Safe for concurrent use. The nil Keys know nobody.
type Keys struct {
	file    string
	log     *slog.Logger
	current atomic.Pointer[holders]
	content string // that was read last; of Run only
}

// Open reads the file. Nil without an error: none is named, and keys are not asked for.
func Open(file string, log *slog.Logger) (*Keys, error) {
	if file == "" {
		return nil, nil
	}
	k := &Keys{file: file, log: log}
	if _, err := k.reload(); err != nil {
		return nil, err
	}
	log.Info("callers need keys", "file", file, "keys", len(*k.current.Load()))
	return k, nil
}

func (k *Keys) reload() (changed bool, err error) {
	raw, err := os.ReadFile(k.file)
	if err != nil {
		return false, fmt.Errorf("reading the keys of callers: %w", err)
	}
	if k.current.Load() != nil && string(raw) == k.content {
		return false, nil
	}
	next, notes, err := parse(string(raw))
	if err != nil {
		return false, fmt.Errorf("reading the keys of callers: %s: %w", k.file, err)
	}
	for _, text := range notes.warnings {
		k.log.Warn("a line of the keys of callers is odd", "file", k.file, "text", text)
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

// parse reads the lines. Messages name only the line number, because what was taken for a name may be a key.
func parse(content string) (all holders, notes lineNotes, err error) {
	all = holders{}
	lines := map[[sha256.Size]byte]int{}
	var errs []error
	n := 0
	wrong := func(text string, args ...any) {
		errs = append(errs, fmt.Errorf("line %d: "+text, append([]any{n}, args...)...))
	}
	for line := range strings.Lines(typed.File(content)) {
		n++
		fields := strings.Fields(line)
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) != 2 {
			wrong("expected a name and a key, with a blank between them")
			continue
		}
		name, key := typed.Text(strings.TrimSuffix(fields[0], ":")), typed.Text(fields[1])
		sum := sha256.Sum256([]byte(key))
		digits, hashed := hashOf(key)
		switch {
		case isHash(name) || name == "":
			wrong("expected the name of a holder first, and then a key or sha256: and its hash")
			continue
		case hashed && !isHash(digits):
			wrong("expected 64 hexadecimal digits behind sha256:")
			continue
		case hashed:
			_, _ = hex.Decode(sum[:], []byte(digits))
		case len(key) < shortest:
			wrong("the key has %d characters, expected at least %d, behind the name of its holder", len(key), shortest)
			continue
		}
		name = holderName(name)
		if problem := checkEntry(fields[0], name, key); problem != "" {
			notes.skipped = append(notes.skipped, fmt.Sprintf("line %d: %s", n, problem))
			continue
		}
		if isHash(key) {
			notes.warnings = append(notes.warnings,
				fmt.Sprintf("line %d: 64 hexadecimal digits are taken for a key; if they are the SHA-256 of one, write sha256: before them", n))
		}
		if other, taken := all[sum]; taken && other != name {
			wrong("the key is that of another holder in line %d, too", lines[sum])
			continue
		}
		all[sum], lines[sum] = name, n
	}
	if len(errs) == 0 && len(all) == 0 && len(notes.skipped) == 0 {
		errs = append(errs, errors.New("there is no key in it: add a line with a name and a key (openssl rand -hex 24), or unset EDGE_API_KEYS_FILE"))
	}
	return all, notes, errors.Join(errs...)
}

// hashOf gives what stands behind sha256: in any of its spellings.
func hashOf(key string) (digits string, ok bool) {
	at := strings.IndexAny(key, ":=")
	if at < 0 || typed.Word(key[:at], "sha256", "sha-256") < 0 {
		return "", false
	}
	return key[at+1:], true
}

func isHash(text string) bool {
	raw, err := hex.DecodeString(text)
	return err == nil && len(raw) == sha256.Size
}

// Run looks at the file every two seconds until ctx ends. A mistake in it is logged once, and the keys that were read before stay
// in use.
func (k *Keys) Run(ctx context.Context) error {
	reload.Watch(ctx, k.look, func(err error) {
		k.log.Error("the keys of callers have changed and cannot be used; those before stay in use", "err", err)
	})
	return nil
}

func (k *Keys) look() error {
	changed, err := k.reload()
	if changed {
		k.log.Info("the keys of callers have changed", "keys", len(*k.current.Load()))
	}
	return err
}

// Take gives the holder of the key that a request shows, in Header or as `Authorization: Bearer`, and takes every key out of the
// request, whether or not one was asked for: no function sees the keys that open others.
func (k *Keys) Take(h http.Header) (name string, ok bool) {
	if k == nil {
		return "", false
	}
	if shown := h[Header]; len(shown) == 1 { // which never goes on to a function
		name, ok = k.holder(shown[0])
	}
	credentials := h["Authorization"]
	for i := len(credentials) - 1; i >= 0; i-- {
		scheme, token, _ := strings.Cut(strings.TrimSpace(credentials[i]), " ")
		if !strings.EqualFold(scheme, "Bearer") {
			continue
		}
		holder, is := k.holder(strings.TrimSpace(token))
		if !is {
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

// Version tells the keys of one reading of the file from those of another. Versions are compared with ==.
type Version struct{ of *holders }

// Version of the keys that Take uses now.
func (k *Keys) Version() Version {
	if k == nil {
		return Version{}
	}
	return Version{k.current.Load()}
}

// Holder names the holder of a key; empty: it is no key.
func (k *Keys) Holder(key string) (name string) {
	if k != nil && key != "" {
		name, _ = k.holder(key)
	}
	return name
}

func (k *Keys) holder(key string) (name string, ok bool) {
	if len(key) > longest {
		return "", false
	}
	name, ok = (*k.current.Load())[sha256.Sum256([]byte(key))]
	return name, ok
}

// Opens says whether the holder of a key may pass where one of these names is asked for; no names: any holder may.
func Opens(name string, names []string) bool { return len(names) == 0 || slices.Contains(names, name) }
