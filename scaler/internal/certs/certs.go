// Package certs generates an installation's secrets and renews its certificates. It stores them as Kubernetes
// Secrets or in directories.
package certs

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slimfaas/slimfaas/shared/keygen"
	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
)

// Names of the Kubernetes Secrets. Each pod mounts only the items that its program needs, and no pod mounts
// CASecret.
const (
	CASecret  = "slimfaas-ca"
	BusSecret = "slimfaas-bus"
	TLSSecret = "slimfaas-tls"
)

// MaxQueueNodes is the number of node names in the queue's certificate, starting at slimfaas-queue-0.
const MaxQueueNodes = 7

// SecretStore reads and writes Kubernetes Secrets.
type SecretStore interface {
	Secret(ctx context.Context, name string) (data map[string][]byte, version string, found bool, err error)
	CreateSecret(ctx context.Context, name string, data map[string][]byte) (created bool, err error)
	ReplaceSecret(ctx context.Context, name, version string, data map[string][]byte) error
}

// Init creates the Secrets that are missing. It is idempotent and safe to run concurrently.
func Init(ctx context.Context, store SecretStore, log *slog.Logger) error {
	const maxAttempts = 3 // a concurrent Init may create the same Secret first
	for range maxAttempts {
		retry, err := initOnce(ctx, store, log)
		if err != nil || !retry {
			return err
		}
	}
	return errors.New("the Secrets keep being modified concurrently")
}

func initOnce(ctx context.Context, store SecretStore, log *slog.Logger) (retry bool, err error) {
	dir, exists, err := exportSecrets(ctx, store)
	defer os.RemoveAll(dir) //nolint:errcheck // temporary directory
	if err != nil {
		return false, err
	}
	missing := slices.DeleteFunc([]string{CASecret, BusSecret, TLSSecret}, func(name string) bool { return exists[name] })
	if len(missing) == 0 {
		log.Info("all Secrets exist")
		return false, nil
	}
	generated, err := generateSecrets(dir)
	if err != nil {
		return false, err
	}
	// The CA comes first, so that a failed attempt leaves no certificate without its issuer.
	for _, name := range missing {
		created, err := store.CreateSecret(ctx, name, generated[name])
		if err != nil {
			return false, err
		}
		if !created {
			return true, nil
		}
		log.Info("Secret created", "secret", name)
	}
	return false, nil
}

// Renew replaces the certificates if less than a third of their lifetime remains, or if force is set. Running
// programs reload them automatically.
func Renew(ctx context.Context, store SecretStore, now time.Time, force bool, log *slog.Logger) error {
	dir, exists, err := exportSecrets(ctx, store)
	defer os.RemoveAll(dir) //nolint:errcheck // temporary directory
	if err != nil {
		return err
	}
	if !exists[CASecret] || !exists[BusSecret] || !exists[TLSSecret] {
		return fmt.Errorf("one of the Secrets %s, %s and %s is missing: run `scaler certs init` first",
			CASecret, BusSecret, TLSSecret)
	}
	ca, err := tlsconf.LoadAuthority(filepath.Join(dir, keygen.AuthorityDir, "ca.crt"),
		filepath.Join(dir, keygen.AuthorityDir, "ca.key"))
	if err != nil {
		return err
	}
	if ca.NotAfter().Before(now.Add(2 * keygen.CertificateValidity)) {
		return fmt.Errorf("the CA in %s expires at %s: replace it as described in docs/operations/security.md",
			CASecret, ca.NotAfter().Format(time.RFC3339))
	}
	oldTLSData, version, _, err := store.Secret(ctx, TLSSecret)
	if err != nil {
		return err
	}
	expiry, err := earliestExpiry(oldTLSData)
	if err == nil && expiry.Sub(now) > keygen.CertificateValidity/3 && !force {
		log.Info("certificates do not need renewal yet", "until", expiry)
		return nil
	}
	generated, err := generateSecrets(dir)
	if err != nil {
		return err
	}
	updated := maps.Clone(oldTLSData) // keep what an operator added, such as a bundle of two CAs
	for name, content := range generated[TLSSecret] {
		if name != tlsconf.CAFile {
			updated[name] = content
		}
	}
	if err := verifyIssuer(updated); err != nil {
		return fmt.Errorf("certificates not renewed, because the programs would reject them: append ca.crt of the Secret "+
			"%s to ca.crt of %s, wait until every program has logged \"certificates reloaded\", and renew again: %w",
			CASecret, TLSSecret, err)
	}
	if err := store.ReplaceSecret(ctx, TLSSecret, version, updated); err != nil {
		return err
	}
	log.Info("certificates renewed", "until", now.Add(keygen.CertificateValidity))
	return nil
}

// verifyIssuer checks that the CA bundle in the data of TLSSecret trusts its certificates, which share one issuer.
func verifyIssuer(data map[string][]byte) error {
	certificate, err := parseCertificate(data[roles[0]+".crt"])
	if err != nil {
		return err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(data[tlsconf.CAFile])
	options := x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	if _, err := certificate.Verify(options); err != nil {
		return fmt.Errorf("verify certificate: %w", err)
	}
	return nil
}

// earliestExpiry returns the time at which the first of the roles' certificates expires.
func earliestExpiry(data map[string][]byte) (earliest time.Time, err error) {
	for _, role := range roles {
		expiry, err := parseExpiry(data[role+".crt"])
		if err != nil {
			return earliest, fmt.Errorf("%s.crt: %w", role, err)
		}
		if earliest.IsZero() || expiry.Before(earliest) {
			earliest = expiry
		}
	}
	return earliest, nil
}

// parseExpiry returns the expiry time of a PEM certificate.
func parseExpiry(pemData []byte) (time.Time, error) {
	certificate, err := parseCertificate(pemData)
	if err != nil {
		return time.Time{}, err
	}
	return certificate.NotAfter, nil
}

func parseCertificate(pemData []byte) (*x509.Certificate, error) {
	block, _ := pem.Decode(pemData)
	if block == nil {
		return nil, errors.New("not a PEM certificate")
	}
	certificate, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, fmt.Errorf("parse certificate: %w", err)
	}
	return certificate, nil
}

// roles lists the programs that each get their own certificate.
var roles = []string{"edge", "queue", "scaler"}

// exportSecrets writes the existing Secrets to a temporary directory, in the layout of package keygen. The
// caller removes dir.
func exportSecrets(ctx context.Context, store SecretStore) (dir string, exists map[string]bool, err error) {
	dir, err = os.MkdirTemp("", "slimfaas-certs-")
	if err != nil {
		return "", nil, fmt.Errorf("create secrets directory: %w", err)
	}
	exists = map[string]bool{}
	for name, targetDir := range map[string]string{
		CASecret: filepath.Join(dir, keygen.AuthorityDir), BusSecret: dir, TLSSecret: "",
	} {
		data, _, found, err := store.Secret(ctx, name)
		if err != nil {
			return dir, nil, err
		}
		exists[name] = found
		if !found || targetDir == "" {
			continue
		}
		if err := os.MkdirAll(targetDir, 0o700); err != nil {
			return dir, nil, fmt.Errorf("create secrets directory: %w", err)
		}
		for file, content := range data {
			if file != filepath.Base(file) || strings.HasPrefix(file, ".") {
				continue
			}
			if err := atomicfile.Write(filepath.Join(targetDir, file), content); err != nil {
				return dir, nil, err
			}
		}
	}
	return dir, exists, nil
}

// generateSecrets generates whatever dir lacks, and returns the data of each Secret by name.
func generateSecrets(dir string) (map[string]map[string][]byte, error) {
	if err := keygen.EnsureSecrets(dir); err != nil {
		return nil, err
	}
	var queueNodeNames []string
	for i := range MaxQueueNodes {
		queueNodeNames = append(queueNodeNames, fmt.Sprintf("slimfaas-queue-%d", i))
	}
	generated := map[string]map[string][]byte{CASecret: {}, BusSecret: {}, TLSSecret: {}}
	for _, role := range roles {
		var extraNames []string
		if role == "queue" {
			extraNames = queueNodeNames
		}
		if err := keygen.ProvisionProcess(dir, role, role, extraNames...); err != nil {
			return nil, err
		}
		for fileName, secretKey := range map[string]string{
			tlsconf.CertFile: role + ".crt", tlsconf.KeyFile: role + ".key", tlsconf.CAFile: tlsconf.CAFile,
		} {
			content, err := os.ReadFile(filepath.Join(dir, role, fileName))
			if err != nil {
				return nil, fmt.Errorf("read a certificate: %w", err)
			}
			generated[TLSSecret][secretKey] = content
		}
	}
	for secret, sourceDir := range map[string]string{CASecret: filepath.Join(dir, keygen.AuthorityDir), BusSecret: dir} {
		entries, err := os.ReadDir(sourceDir)
		if err != nil {
			return nil, fmt.Errorf("read the secrets: %w", err)
		}
		for _, entry := range entries {
			if entry.IsDir() || entry.Name() == keygen.AgentTokenFile {
				continue
			}
			content, err := os.ReadFile(filepath.Join(sourceDir, entry.Name()))
			if err != nil {
				return nil, fmt.Errorf("read the secrets: %w", err)
			}
			generated[secret][entry.Name()] = content
		}
	}
	return generated, nil
}
