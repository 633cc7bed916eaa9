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

// IdentityFile is the file that records which node and which Raft log a data directory belongs to. It is
// needed because a log store opens a missing or truncated file as an empty log. The node would then not know
// its earlier votes and acknowledgements, and could contradict them.
const IdentityFile = "member"

const identityVersion = 1

// ErrInvalidIdentity means that the identity file is corrupt or has an unknown version.
var ErrInvalidIdentity = errors.New("the identity file is damaged")

// Identity is the content of IdentityFile. The Raft log stores a copy of DirectoryID and Epoch; a mismatch
// means that the file and the log come from different directories or different starts.
type Identity struct {
	Version     int    `json:"version"`
	NodeName    string `json:"node"`
	DirectoryID string `json:"directory"` // random ID, chosen at creation
	// ClusterID is the installation ID, which all nodes of a cluster share and which tells their data from
	// another cluster's. It is empty until the node has learned it.
	ClusterID string `json:"cluster,omitempty"`
	// Epoch counts how often the node has started with this directory. Each start updates the copy in the
	// Raft log before this file, so after a crash that copy may be one ahead, but never behind.
	Epoch uint64 `json:"epoch"`
	// IsRefilling is set while the leader copies its data into the directory. Meanwhile the node's log may be
	// shorter than its peers remember.
	IsRefilling bool `json:"joining,omitempty"`
	// IsNewNode is set with IsRefilling if no node of this name was a voter when the directory was created,
	// so the node may vote at once. Otherwise the directory replaces a lost one, and the node must catch up
	// before it votes.
	IsNewNode bool `json:"added,omitempty"`
	// SequenceFloor is a lower bound for new sequence numbers, which clients see as ETags. A restore from a
	// backup or a recovery sets it, because both can lose recent data, and the numbers issued for that data
	// must not be reused.
	SequenceFloor uint64 `json:"sequenceFloor,omitempty"`
}

// ReadIdentity returns the identity of a directory, and whether it has one.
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
		return Identity{}, false, fmt.Errorf("reading the identity file %s: %w",
			filepath.Join(dir, IdentityFile), ErrInvalidIdentity)
	}
	var identity Identity
	if err := json.Unmarshal([]byte(body), &identity); err != nil {
		return Identity{}, false, fmt.Errorf("decoding the identity file: %w", errors.Join(ErrInvalidIdentity, err))
	}
	if identity.Version != identityVersion {
		return Identity{}, false, fmt.Errorf("identity file has version %d, but this program supports %d: %w",
			identity.Version, identityVersion, ErrInvalidIdentity)
	}
	return identity, true, nil
}

// WriteIdentity atomically and durably replaces the identity file of a directory.
func WriteIdentity(dir string, identity Identity) error {
	identity.Version = identityVersion
	body, err := json.Marshal(identity)
	if err != nil {
		return fmt.Errorf("encoding the identity file: %w", err)
	}
	if err := ReplaceFile(filepath.Join(dir, IdentityFile),
		fmt.Appendf(nil, "%s\n%s\n", body, checksum(string(body)))); err != nil {
		return fmt.Errorf("writing the identity file: %w", err)
	}
	return nil
}

func checksum(body string) string {
	return fmt.Sprintf("%08x", crc32.Checksum([]byte(body), crc32.MakeTable(crc32.Castagnoli)))
}

// ReplaceFile atomically and durably replaces a file: it writes and syncs a temporary file, renames it, and
// syncs the directory.
func ReplaceFile(path string, content []byte) error {
	tmp := path + ".new"
	if err := writeSynced(tmp, content); err != nil {
		return err
	}
	if err := os.Rename(tmp, path); err != nil {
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
