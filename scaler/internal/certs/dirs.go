package certs

import (
	"bytes"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

const (
	// caDirName is the directory with all secrets and the CA's key. Only the certs command mounts it.
	caDirName = "ca"
	// driverDirName is the directory of "scaler docker-driver". It holds a token but no certificate, because
	// the driver listens on a Unix socket.
	driverDirName = "docker-driver"
	// nonRootID is the user and group ID that the container images run as.
	nonRootID = 65532
)

// InitDirs generates an installation's secrets in dir, with one subdirectory per program so that each can be
// a separate volume. It can be run at any time: it creates what is missing and replaces certificates with
// less than a third of their lifetime left. Running programs reload them automatically.
//
// chown gives a file to the user that the images run as.
func InitDirs(dir string, now time.Time, chown func(path string, uid, gid int) error, log *slog.Logger) error {
	caDir := filepath.Join(dir, caDirName)
	if err := keygen.EnsureSecrets(caDir); err != nil {
		return err
	}
	for _, role := range roles {
		if !hasValidCertificate(caDir, role, now) || !hasIntactFiles(caDir, role) {
			var extraNames []string
			if role == "queue" {
				for i := range MaxQueueNodes {
					extraNames = append(extraNames, fmt.Sprintf("queue-%d", i))
				}
			}
			if err := keygen.ProvisionProcess(caDir, role, role, extraNames...); err != nil {
				return err
			}
			log.Info("certificate issued", "for", role, "until", now.Add(keygen.CertificateValidity))
		}
		entries, err := os.ReadDir(filepath.Join(caDir, role))
		if err != nil {
			return fmt.Errorf("reading the secrets of %s: %w", role, err)
		}
		if trustsUsersCA(filepath.Join(dir, role), caDir) {
			log.Warn("keeping the certificates of another CA, which you must renew yourself; "+
				"to return to generated ones, delete ca.crt", "for", role)
			entries = slices.DeleteFunc(entries, func(entry os.DirEntry) bool {
				return slices.Contains([]string{tlsconf.CAFile, tlsconf.CertFile, tlsconf.KeyFile}, entry.Name())
			})
		}
		for _, entry := range entries {
			if err := installSecret(filepath.Join(caDir, role, entry.Name()), filepath.Join(dir, role), nonRootID,
				chown); err != nil {
				return err
			}
		}
	}
	if err := installSecret(filepath.Join(caDir, keygen.AgentTokenFile), filepath.Join(dir, driverDirName), 0,
		chown); err != nil {
		return err
	}
	log.Info("all secrets exist", "dir", dir)
	return nil
}

// trustsUsersCA reports whether a program's directory trusts a CA that the user has put there. Overwriting its files
// would bring back the CA that the user has replaced, perhaps after a compromise.
func trustsUsersCA(programDir, caDir string) bool {
	// A missing file has no certificates.
	bundle, _ := os.ReadFile(filepath.Join(programDir, tlsconf.CAFile))
	currentCA, _ := os.ReadFile(filepath.Join(caDir, keygen.AuthorityDir, "ca.crt"))
	if bytes.Equal(bundle, currentCA) {
		return false
	}
	for block, rest := pem.Decode(bundle); block != nil; block, rest = pem.Decode(rest) {
		if ca, err := x509.ParseCertificate(block.Bytes); err == nil && ca.Subject.CommonName != tlsconf.AuthorityName {
			return true
		}
	}
	return false
}

// hasValidCertificate reports whether a role (edge, queue or scaler) has a certificate from the current CA
// that is not yet due for renewal.
func hasValidCertificate(caDir, role string, now time.Time) bool {
	certificate, err := os.ReadFile(filepath.Join(caDir, role, tlsconf.CertFile))
	if err != nil {
		return false
	}
	roleCA, _ := os.ReadFile(filepath.Join(caDir, role, tlsconf.CAFile))
	currentCA, err := os.ReadFile(filepath.Join(caDir, keygen.AuthorityDir, "ca.crt"))
	if err != nil || !bytes.Equal(roleCA, currentCA) {
		return false
	}
	expiry, err := parseExpiry(certificate)
	return err == nil && expiry.Sub(now) > keygen.CertificateValidity/3
}

// installSecret atomically copies a secret into a program's directory, readable only by the user ownerID. The
// file never appears with a different owner.
func installSecret(sourcePath, dir string, ownerID int, chown func(path string, uid, gid int) error) error {
	content, err := os.ReadFile(sourcePath)
	if err != nil {
		return fmt.Errorf("reading a secret: %w", err)
	}
	targetPath := filepath.Join(dir, filepath.Base(sourcePath))
	// The directory is world-readable, because the program's user must be able to enter it. The files are
	// private.
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("creating the directory of %s: %w", targetPath, err)
	}
	return atomicfile.WriteSyncWith(targetPath, content, func(tempPath string) error {
		if err := chown(tempPath, ownerID, ownerID); err != nil {
			return fmt.Errorf("changing its owner to user %d, which needs root and the CHOWN capability: %w", ownerID, err)
		}
		return nil
	})
}

// hasIntactFiles reports whether a role has its TLS key, and whether its files are non-empty and match the
// installation's secrets, which may have been regenerated.
func hasIntactFiles(caDir, role string) bool {
	dir := filepath.Join(caDir, role)
	entries, err := os.ReadDir(dir)
	if err != nil {
		return false
	}
	hasKey := false
	for _, entry := range entries {
		// A .new file is a leftover of an interrupted atomic write
		if filepath.Ext(entry.Name()) == ".new" {
			continue
		}
		value, err := secretfile.Read(dir, entry.Name())
		if err != nil {
			return false
		}
		sharedValue, err := secretfile.Read(caDir, entry.Name())
		if err == nil && sharedValue != value {
			return false
		}
		hasKey = hasKey || entry.Name() == tlsconf.KeyFile
	}
	return hasKey
}
