package certs

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/slimfaas/slimfaas/shared/atomicfile"
	"github.com/slimfaas/slimfaas/shared/keys"
	"github.com/slimfaas/slimfaas/shared/secret"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
)

const (
	// authorityFolder keeps all secrets and the authority's key. Only this command is given it.
	authorityFolder = "ca"
	// driverFolder is that of `scaler docker-driver`, which has a token to ask for and no certificate: it listens on a unix socket.
	driverFolder = "docker-driver"
	// nonRoot is the user of the images.
	nonRoot = 65532
)

// Folders makes the secrets of an installation in dir, where each program has a folder of its own that can be a volume of its own. It may
// be run again at any time: it makes what is missing and replaces certificates with less than a third of their life left. Programs read
// them again by themselves. chown is os.Lchown: the programs run as another user than this command.
func Folders(dir string, now time.Time, chown func(path string, uid, gid int) error, log *slog.Logger) error {
	own := filepath.Join(dir, authorityFolder)
	if err := keys.Make(own); err != nil {
		return err
	}
	for _, role := range roles {
		if !fresh(own, role, now) || !intact(own, role) {
			var further []string
			if role == "queue" {
				for i := range QueueNodes {
					further = append(further, fmt.Sprintf("queue-%d", i))
				}
			}
			if err := keys.Certify(own, role, role, further...); err != nil {
				return err
			}
			log.Info("a certificate was made", "for", role, "until", now.Add(keys.CertificateLife))
		}
		entries, err := os.ReadDir(filepath.Join(own, role))
		if err != nil {
			return fmt.Errorf("reading the secrets of %s: %w", role, err)
		}
		for _, entry := range entries {
			if err := hand(filepath.Join(own, role, entry.Name()), filepath.Join(dir, role), nonRoot, chown); err != nil {
				return err
			}
		}
	}
	if err := hand(filepath.Join(own, keys.Local), filepath.Join(dir, driverFolder), 0, chown); err != nil {
		return err
	}
	log.Info("all secrets are there", "dir", dir)
	return nil
}

// fresh says whether a role's certificate is there, comes from the authority of today, and is young enough.
func fresh(own, role string, now time.Time) bool {
	certificate, err := os.ReadFile(filepath.Join(own, role, tlsconf.CertFile))
	if err != nil {
		return false
	}
	issuer, _ := os.ReadFile(filepath.Join(own, role, tlsconf.CAFile))
	today, err := os.ReadFile(filepath.Join(own, keys.AuthorityDir, "ca.crt"))
	if err != nil || !bytes.Equal(issuer, today) {
		return false
	}
	until, err := endOf(certificate)
	return err == nil && until.Sub(now) > keys.CertificateLife/3
}

// hand copies a secret into a program's folder, for its user alone. The file is there whole or not at all, and never with another owner.
func hand(from, folder string, owner int, chown func(path string, uid, gid int) error) error {
	content, err := os.ReadFile(from)
	if err != nil {
		return fmt.Errorf("reading a secret: %w", err)
	}
	to := filepath.Join(folder, filepath.Base(from))
	if err := os.MkdirAll(folder, 0o755); err != nil { //nolint:gosec // its user has to enter; the files are closed
		return fmt.Errorf("making the folder of %s: %w", to, err)
	}
	return atomicfile.WriteSyncWith(to, content, func(temporary string) error {
		if err := chown(temporary, owner, owner); err != nil {
			return fmt.Errorf("giving it to user %d, which needs root and the capability CHOWN: %w", owner, err)
		}
		return nil
	})
}

// intact reports whether a role has its TLS key, and whether its files are not empty and equal the installation's
// secrets, which may have been made anew.
func intact(own, role string) bool {
	dir := filepath.Join(own, role)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false
	}
	hasKey := false
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) == ".new" {
			continue
		}
		value, err := secret.Read(dir, entry.Name())
		if err != nil {
			return false
		}
		original, err := secret.Read(own, entry.Name())
		if err == nil && original != value {
			return false
		}
		hasKey = hasKey || entry.Name() == tlsconf.KeyFile
	}
	return hasKey
}
