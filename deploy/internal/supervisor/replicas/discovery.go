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
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// DiscoveryCache holds what was discovered when each function last started: whether it ignores $PORT and
// binds a port of its own, and whether it serves the path of its HTTP health check. It is stored in a file,
// so that later starts can skip the discovery. A nil DiscoveryCache remembers nothing.
type DiscoveryCache struct {
	path string
	log  *slog.Logger

	mu      sync.Mutex // guards entries, which is keyed by cacheKey
	entries map[string]discoveryEntry
}

// discoveryEntry is the cache entry of one function.
type discoveryEntry struct {
	HealthPathState string `json:"health,omitempty"` // healthPathPresent, healthPathAbsent, or empty if unknown
	HardcodedPort   int    `json:"port,omitempty"`   // the port that the function binds instead of $PORT, or 0
	IsSlow          bool   `json:"slow,omitempty"`   // the health path took longer than the timeout of a probe
}

// Values of discoveryEntry.HealthPathState.
const (
	healthPathPresent = "yes"
	healthPathAbsent  = "no" // the path is missing, or the function does not speak HTTP/1
)

// maxCacheEntries limits the size of a DiscoveryCache. Beyond it, arbitrary entries are evicted.
const maxCacheEntries = 1000

// LoadDiscoveryCache loads the cache from path. If the file is missing or invalid, the cache starts empty.
func LoadDiscoveryCache(path string, log *slog.Logger) *DiscoveryCache {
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
	if err := c.save(); err != nil {
		c.log.Warn("saving discovery cache failed", "fn", fn.Name, "err", err)
	}
}

func (c *DiscoveryCache) save() error {
	content, err := json.MarshalIndent(c.entries, "", "  ")
	if err != nil {
		return fmt.Errorf("encoding the discovery cache: %w", err)
	}
	return atomicfile.Write(c.path, append(content, '\n'))
}
