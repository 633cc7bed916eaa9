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

// DiscoveryCache remembers the port and the health check that were discovered for each function. It is stored
// in a file, so that the next start of the stack can skip the discovery. A nil cache remembers nothing.
type DiscoveryCache struct {
	path string
	log  *slog.Logger

	mu      sync.Mutex // guards entries
	entries map[string]discoveryEntry
}

// discoveryEntry is the cache entry of one function.
type discoveryEntry struct {
	HealthPathState string `json:"health,omitempty"` // whether the default path /health exists; empty if unknown
	Port            int    `json:"port,omitempty"`   // the port it listens on regardless of PORT; 0 if it uses PORT
}

// Values of discoveryEntry.HealthPathState.
const (
	healthPathPresent = "yes"
	healthPathAbsent  = "no" // the path is missing, or the function does not speak HTTP/1
)

// maxCacheEntries bounds the file.
const maxCacheEntries = 1000

// ReadDiscoveryCache loads the cache from path. If the file is missing or invalid, the cache starts empty.
func ReadDiscoveryCache(path string, log *slog.Logger) *DiscoveryCache {
	cache := &DiscoveryCache{path: path, log: log, entries: map[string]discoveryEntry{}}
	content, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(content, &cache.entries)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("reading discovery cache failed; discovering again", "err", err)
	}
	if cache.entries == nil {
		cache.entries = map[string]discoveryEntry{}
	}
	return cache
}

// cacheKey identifies a function by its name, directory and command, so that another function of the same
// name gets its own entry.
func cacheKey(fn *manifest.Function) string {
	sum := sha256.Sum256([]byte(strings.Join(append([]string{fn.Name, fn.Dir}, fn.Command...), "\x00")))
	return hex.EncodeToString(sum[:8])
}

func (c *DiscoveryCache) get(fn *manifest.Function) discoveryEntry {
	if c == nil {
		return discoveryEntry{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries[cacheKey(fn)]
}

// update changes the entry of a function, and saves the file if the entry differs.
func (c *DiscoveryCache) update(fn *manifest.Function, change func(*discoveryEntry)) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	before := c.entries[cacheKey(fn)]
	after := before
	change(&after)
	if after == before {
		return
	}
	c.entries[cacheKey(fn)] = after
	for otherKey := range maps.Keys(c.entries) {
		if len(c.entries) > maxCacheEntries && otherKey != cacheKey(fn) {
			delete(c.entries, otherKey)
		}
	}
	if err := c.write(); err != nil {
		c.log.Warn("saving discovery cache failed", "fn", fn.Name, "err", err)
	}
}

func (c *DiscoveryCache) write() error {
	content, err := json.MarshalIndent(c.entries, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the discovery cache: %w", err)
	}
	return atomicfile.Write(c.path, append(content, '\n'))
}
