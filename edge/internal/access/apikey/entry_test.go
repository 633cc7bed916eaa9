package apikey

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
)

func TestHashesAreNeverPlainKeys(t *testing.T) {
	t.Parallel()
	const digest = "n4bQgYhMfWWaL+qgxVrQFaO/TxsrC4Is0V1sFbDwCgg="
	lines := []string{
		"sha256: " + ciHash, "SHA256(key.txt)= " + ciHash, "sha256:" + ciHash + " partner-with-a-long-name", ", " + ciHash,
	}
	for _, value := range []string{
		"sha256$" + ciHash, "SHA512:" + ciHash + ciHash, "sha1=" + ciHash[:40], "sha256-" + digest, "sha256_" + ciHash,
		"sha256/" + digest,
		"sha3-256:" + ciHash, "blake2b:" + ciHash, "md5" + ciHash[:32], "sha256" + ciHash, "*" + strings.ToUpper(ciHash[:40]),
		"$2b$12$" + ciHash[:53], "$apr1$salt$" + ciHash[:22], "$argon2id$v=19$m=65536,t=3,p=4$c2FsdA$" + digest,
		"$6$salt$" + digest,
		"{SHA}" + digest, "{SSHA512}" + digest, "{bcrypt}$2a$10$" + ciHash[:53], "pbkdf2_sha256$600000$salt$" + digest,
		"pbkdf2:sha256:600000$salt$" + ciHash, "scrypt:32768:8:1$salt$" + ciHash, "SCRAM-SHA-256$4096:" + digest,
		`"sha256:` + ciHash + `",`, ciHash + ":sha256",
	} {
		lines = append(lines, "partner "+value)
	}
	for _, line := range lines {
		file := filepath.Join(t.TempDir(), "keys")
		writeFile(t, file, "ci "+ciKey+"\n"+line+"\n")
		var log bytes.Buffer
		keys, err := Open(file, slog.New(slog.NewTextHandler(&log, nil)))
		if err != nil {
			t.Fatalf("Open() of a file with the line %q: %v", line, err)
		}
		if holder := keys.HolderOf(strings.Fields(line)[1]); holder != "" || keys.HolderOf(ciKey) != "ci" {
			t.Errorf("%s: the value is a key of %q, and ci's key is of %q", line, holder, keys.HolderOf(ciKey))
		}
		if text := log.String(); !strings.Contains(text, "level=ERROR") || !strings.Contains(text, "line 2") ||
			strings.Contains(text, ciHash[:22]) {
			t.Errorf("%s: the log is %s", line, text)
		}
	}
}

func TestFileWithOnlySkippedLinesAcceptsNoKey(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "keys")
	writeFile(t, file, "partner sha256$"+ciHash+"\n")
	keys, err := Open(file, slog.New(slog.DiscardHandler))
	if err != nil || keys == nil || keys.HolderOf("sha256$"+ciHash) != "" {
		t.Errorf("keys %v, error %v", keys, err)
	}
}

func TestRandomKeysAreNotMistakenForHashes(t *testing.T) {
	t.Parallel()
	keys := []string{
		"sk_live_" + ciHash, "shared-secret-of-the-ci", "hashAAAAAAAAAAAAAAAAAA==", "pa$$word:with-punctuation",
		"sha256-team-key-2026",
	}
	random := rand.NewChaCha8([32]byte{53})
	for size := range 3000 {
		raw := make([]byte, 12+size%40)
		_, _ = random.Read(raw)
		keys = append(keys, hex.EncodeToString(raw), base64.StdEncoding.EncodeToString(raw),
			base64.RawURLEncoding.EncodeToString(raw))
	}
	for _, key := range keys {
		holders, diagnostics := parse("ci " + key)
		if len(holders) != 1 {
			t.Errorf("parse() of the key %q found %d holders, want 1; skipped: %v", key, len(holders), diagnostics.problems)
		}
	}
}

func TestSeparatorIsNotPartOfTheHolder(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"partner,", "partner;", `"partner",`, `"partner,"`, "partner:"} {
		holders, diagnostics := parse(name + " " + ciKey)
		if len(holders) != 1 {
			t.Fatalf("%s: %d keys, want 1; skipped: %q", name, len(holders), diagnostics.problems)
		}
		for _, holder := range holders {
			if holder != "partner" {
				t.Errorf("%s: the holder is %q", name, holder)
			}
		}
	}
}
