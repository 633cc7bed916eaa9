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

// StartupHistory is a cache of what was discovered when each function last started: whether it ignores $PORT
// and binds a port of its own, and whether it serves the path of its HTTP health check. It is stored in a
// file, so that later starts can skip the discovery. A nil StartupHistory remembers nothing.
type StartupHistory struct {
	path string
	log  *slog.Logger

	mu      sync.Mutex // guards entries, which is keyed by cacheKey
	entries map[string]startupRecord
}

// startupRecord is the cache entry of one function.
type startupRecord struct {
	HealthPathState string `json:"health,omitempty"` // healthPathPresent, healthPathAbsent, or empty if unknown
	HardcodedPort   int    `json:"port,omitempty"`   // the port that the function binds instead of $PORT, or 0
}

// Values of startupRecord.HealthPathState.
const (
	healthPathPresent = "yes"
	healthPathAbsent  = "no" // the path is missing, or the function does not speak HTTP/1
)

// maxCacheEntries limits the size of a StartupHistory. Beyond it, arbitrary entries are evicted.
const maxCacheEntries = 1000

// LoadStartupHistory loads the cache from path. If the file is missing or invalid, the cache starts empty.
func LoadStartupHistory(path string, log *slog.Logger) *StartupHistory {
	cache := &StartupHistory{path: path, log: log, entries: map[string]startupRecord{}}
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &cache.entries)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("reading discovery cache failed; discovering again", "err", err)
	}
	if cache.entries == nil {
		cache.entries = map[string]startupRecord{}
	}
	return cache
}

// cacheKey identifies a function by its name, directory and command, so that another function of the same
// name gets its own entry.
func cacheKey(fn *manifest.Function) string {
	sum := sha256.Sum256([]byte(strings.Join(append([]string{fn.Name, fn.Dir}, fn.Command...), "\x00")))
	return hex.EncodeToString(sum[:8])
}

func (h *StartupHistory) get(fn *manifest.Function) startupRecord {
	if h == nil {
		return startupRecord{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.entries[cacheKey(fn)]
}

// update changes the entry of a function, and saves the file if the entry differs.
func (h *StartupHistory) update(fn *manifest.Function, change func(*startupRecord)) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.entries[cacheKey(fn)]
	after := before
	change(&after)
	if after == before {
		return
	}
	h.entries[cacheKey(fn)] = after
	for otherKey := range maps.Keys(h.entries) {
		if len(h.entries) > maxCacheEntries && otherKey != cacheKey(fn) {
			delete(h.entries, otherKey)
		}
	}
	if err := h.save(); err != nil {
		h.log.Warn("saving discovery cache failed", "fn", fn.Name, "err", err)
	}
}

func (h *StartupHistory) save() error {
	content, err := json.MarshalIndent(h.entries, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the discovery cache: %w", err)
	}
	return atomicfile.Write(h.path, append(content, '\n'))
}
