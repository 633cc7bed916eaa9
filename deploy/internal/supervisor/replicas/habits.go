package replicas

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"strings"
	"sync"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/atomicfile"
)

// Habits are what functions have shown of themselves, kept in a file so that the next start of the stack need not find out again. Nil: nothing is
// remembered.
type Habits struct {
	path string
	log  *slog.Logger

	mu sync.Mutex // guards what follows
	of map[string]habit
}

// habit is what is known of one function.
type habit struct {
	Health string `json:"health,omitempty"` // whether it has a /health, where nobody says when it is ready; empty: nobody has asked yet
	Port   int    `json:"port,omitempty"`   // where it listens whatever PORT says; 0: it listens there
}

// Values of habit.Health.
const (
	hasHealth = "yes"
	noHealth  = "no" // the path is missing, or the function does not speak HTTP/1
)

// mostHabits bounds the file.
const mostHabits = 1000

// ReadHabits reads the file, which may be missing.
func ReadHabits(path string, log *slog.Logger) *Habits {
	h := &Habits{path: path, log: log, of: map[string]habit{}}
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &h.of)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("what functions have shown of themselves cannot be read, and is found out again", "err", err)
	}
	if h.of == nil {
		h.of = map[string]habit{}
	}
	return h
}

// key tells a function from another one that had its name.
func key(fn *manifest.Function) string {
	sum := sha256.Sum256([]byte(strings.Join(append([]string{fn.Name, fn.Dir}, fn.Command...), "\x00")))
	return hex.EncodeToString(sum[:8])
}

func (h *Habits) get(fn *manifest.Function) habit {
	if h == nil {
		return habit{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.of[key(fn)]
}

// learn changes what is known of a function, and writes the file if that is new.
func (h *Habits) learn(fn *manifest.Function, change func(*habit)) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.of[key(fn)]
	now := before
	change(&now)
	if now == before {
		return
	}
	h.of[key(fn)] = now
	for other := range maps.Keys(h.of) {
		if len(h.of) > mostHabits && other != key(fn) {
			delete(h.of, other)
		}
	}
	if err := h.write(); err != nil {
		h.log.Warn("what a function has shown of itself is known until the end of this run only", "fn", fn.Name, "err", err)
	}
}

func (h *Habits) write() error {
	content, err := json.MarshalIndent(h.of, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding it: %w", err)
	}
	return atomicfile.Write(h.path, append(content, '\n'))
}
