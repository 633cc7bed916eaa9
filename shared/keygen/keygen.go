// Package keygen generates the secrets (keys, tokens and certificates) of an installation, in a directory that
// only its owner can read. On a single machine the programs read that directory, and in Kubernetes its files
// become Secrets. No secret is ever passed in arguments or in the environment.
package keygen

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nkeys"

	"github.com/slimfaas/slimfaas/shared/tlsconf"
	"github.com/slimfaas/slimfaas/shared/util/atomicfile"
	"github.com/slimfaas/slimfaas/shared/util/secretfile"
)

// AgentTokenFile is the file name of the token for the API of the agent.
const AgentTokenFile = "token-local"

// AuthorityDir is the subdirectory of the secrets directory that holds the CA's ca.crt and ca.key. No program
// is given access to it.
const AuthorityDir = "authority"

const (
	caValidity = 10 * 365 * 24 * time.Hour
	// CertificateValidity is how long a certificate is valid.
	CertificateValidity = 365 * 24 * time.Hour
)

// secretsByRole lists the secrets that ProvisionProcess copies into the directory of a process with each
// role. A .seed file is a private key for the NATS bus and a .pub file its public key; routes.password is the
// password with which the bus servers connect to one another.
var secretsByRole = map[string][]string{
	"edge": {"bus-edge.seed", "token-edge"},
	"queue": {"bus-queue.seed", "bus-edge.pub", "bus-queue.pub", "bus-scaler.pub", "routes.password", "token-edge",
		"token-queue", "token-scaler"},
	"scaler": {"bus-scaler.seed", "token-scaler", "token-queue", AgentTokenFile},
}

// EnsureSecrets creates the secrets that dir does not have yet: the keys for the NATS bus, the password with
// which the bus servers connect to one another, and one token per role.
func EnsureSecrets(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("creating the secrets directory: %w", err)
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return fmt.Errorf("restricting access to the secrets directory: %w", err)
	}
	for _, role := range []string{"edge", "queue", "scaler"} {
		if err := ensureBusKey(dir, "bus-"+role); err != nil {
			return err
		}
	}
	for _, name := range []string{"routes.password", "token-edge", "token-queue", "token-scaler", AgentTokenFile} {
		if _, err := secretfile.Read(dir, name); err == nil {
			continue
		}
		random := make([]byte, 32)
		_, _ = rand.Read(random) // never fails
		if err := writeSecret(dir, name, hex.EncodeToString(random)); err != nil {
			return err
		}
	}
	return nil
}

// ProvisionProcess prepares the secrets of one process in the subdirectory processName of dir. It copies only
// the secrets that role (edge, queue or scaler) needs, and issues a new certificate whose DNS names are role,
// processName and extraNames. The CA is created on first use.
func ProvisionProcess(dir, role, processName string, extraNames ...string) error {
	issuer, err := loadOrCreateCA(filepath.Join(dir, AuthorityDir))
	if err != nil {
		return err
	}
	processDir := filepath.Join(dir, processName)
	if err := os.MkdirAll(processDir, 0o700); err != nil {
		return fmt.Errorf("creating the secrets directory of %s: %w", processName, err)
	}
	for _, file := range secretsByRole[role] {
		value, err := secretfile.Read(dir, file)
		if err != nil {
			return err
		}
		if err := writeSecret(processDir, file, value); err != nil {
			return err
		}
	}
	return issuer.Write(processDir, nil /* trust only this CA */, time.Now().Add(CertificateValidity),
		append([]string{role, processName}, extraNames...)...)
}

// loadOrCreateCA loads the CA in dir, or creates a new one if that is unreadable or close to expiry.
func loadOrCreateCA(dir string) (*tlsconf.Authority, error) {
	certFile, keyFile := filepath.Join(dir, "ca.crt"), filepath.Join(dir, "ca.key")
	if ca, err := tlsconf.LoadAuthority(certFile, keyFile); err == nil &&
		time.Until(ca.NotAfter()) > 2*CertificateValidity {
		return ca, nil
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("creating the CA directory: %w", err)
	}
	ca, err := tlsconf.NewAuthority(caValidity)
	if err != nil {
		return nil, err
	}
	return ca, ca.Save(certFile, keyFile)
}

// ensureBusKey creates the private NATS key (the nkey seed) name.seed if it is missing, and writes its public
// key to name.pub.
func ensureBusKey(dir, name string) error {
	seed, err := secretfile.Read(dir, name+".seed")
	var pair nkeys.KeyPair
	if err == nil {
		pair, err = nkeys.FromSeed([]byte(seed))
	} else if errors.Is(err, fs.ErrNotExist) {
		pair, err = nkeys.CreateUser()
		if err == nil {
			err = writeSeed(dir, name+".seed", pair)
		}
	}
	if err != nil {
		return fmt.Errorf("making the bus key %s: %w", name, err)
	}
	publicKey, err := pair.PublicKey()
	if err != nil {
		return fmt.Errorf("making the bus key %s: %w", name, err)
	}
	return writeSecret(dir, name+".pub", publicKey)
}

func writeSeed(dir, name string, pair nkeys.KeyPair) error {
	seed, err := pair.Seed()
	if err != nil {
		return fmt.Errorf("encoding the seed: %w", err)
	}
	return writeSecret(dir, name, string(seed))
}

// writeSecret writes a secret durably, unless the file already has that value.
func writeSecret(dir, name, value string) error {
	stored, err := secretfile.Read(dir, name)
	if err == nil && stored == value {
		return nil
	}
	return atomicfile.WriteSync(filepath.Join(dir, name), []byte(value+"\n"))
}
