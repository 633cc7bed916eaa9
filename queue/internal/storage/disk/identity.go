package disk

import (
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
)

// IdentityFile in a data directory says whose directory this is, and which log belongs to it. A log store opens a missing or emptied file as
// an empty log, without an error. The node would then vote as if it had never promised anything (ADR 15).
const IdentityFile = "member"

const identityVersion = 1

// ErrIdentity is an identity file that cannot be read.
var ErrIdentity = errors.New("the identity file is damaged")

// Identity of a data directory, kept beside the log. The log's own file carries Directory and Epoch as well: what does not agree
// is not of one directory, or not of one time.
type Identity struct {
	Version   int    `json:"version"`
	Node      string `json:"node"`
	Directory string `json:"directory"` // random, made with the directory
	// Cluster is the installation id; empty until the node has learnt it.
	Cluster string `json:"cluster,omitempty"`
	// Epoch counts the starts on this directory. The log's file is written first: it may be one ahead, never behind.
	Epoch uint64 `json:"epoch"`
	// Joining: the directory is being filled by the leader, and what the others remember of its node is no reproach to it.
	Joining bool `json:"joining,omitempty"`
	// Added, with Joining: no node of this name had a vote when the directory was made, so this one has the vote Raft gives it.
	// Without it the directory stands for a lost one, and its node has no vote before it is filled.
	Added bool `json:"added,omitempty"`
	// SequenceFloor is set by a restore or a recovery: new ETags must be higher, because lower ones may have been lost.
	SequenceFloor uint64 `json:"sequenceFloor,omitempty"`
}

// ReadIdentity gives the identity of a directory, and whether there is one.
func ReadIdentity(dir string) (Identity, bool, error) {
	raw, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	if errors.Is(err, os.ErrNotExist) {
		return Identity{}, false, nil
	}
	if err != nil {
		return Identity{}, false, fmt.Errorf("reading the identity file: %w", err)
	}
	body, sum, ok := strings.Cut(string(raw), "\n")
	if !ok || strings.TrimSpace(sum) != checksum(body) {
		return Identity{}, false, fmt.Errorf("reading the identity file %s: %w", filepath.Join(dir, IdentityFile), ErrIdentity)
	}
	var m Identity
	if err := json.Unmarshal([]byte(body), &m); err != nil {
		return Identity{}, false, fmt.Errorf("decoding the identity file: %w", errors.Join(ErrIdentity, err))
	}
	if m.Version != identityVersion {
		return Identity{}, false, fmt.Errorf("identity file has version %d, this program knows %d: %w", m.Version, identityVersion, ErrIdentity)
	}
	return m, true, nil
}

// WriteIdentity replaces the identity file of a directory; it is on disk when this returns.
func WriteIdentity(dir string, m Identity) error {
	m.Version = identityVersion
	body, err := json.Marshal(m)
	if err != nil {
		return fmt.Errorf("encoding the identity file: %w", err)
	}
	if err := Replace(filepath.Join(dir, IdentityFile), fmt.Appendf(nil, "%s\n%s\n", body, checksum(string(body)))); err != nil {
		return fmt.Errorf("writing the identity file: %w", err)
	}
	return nil
}

func checksum(body string) string {
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli)))
}

// Replace writes a file whole or not at all: beside it, synced, renamed, and the directory synced.
func Replace(path string, content []byte) error {
	beside := path + ".new"
	if err := writeSynced(beside, content); err != nil {
		return err
	}
	if err := os.Rename(beside, path); err != nil {
		return err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}

func writeSynced(path string, content []byte) (err error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := f.Write(content); err != nil {
		return err
	}
	return f.Sync()
}
