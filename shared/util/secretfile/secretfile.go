// Package secretfile reads a program's keys and tokens from a directory with one file per value, so that no
// secret appears in arguments or in the environment.
package secretfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// maxFileBytes is the maximum size of a secret file. A larger file is assumed not to be a secret at all.
const maxFileBytes = 64 << 10

var errNoDirectory = errors.New("no secrets directory is set: create the secrets with `scaler certs init --dir DIR`, " +
	"and set …_SECRETS_DIR to the program's subdirectory, such as QUEUE_SECRETS_DIR=DIR/queue")

// Read returns the content of the file name in dir, without surrounding white space. If the file is missing
// or empty, the error explains how to create it.
func Read(dir, name string) (string, error) {
	if dir == "" {
		return "", errNoDirectory
	}
	if name != filepath.Base(name) || name == "." || name == ".." {
		return "", fmt.Errorf("reading the secret %q: not a file name", name)
	}
	path := filepath.Join(dir, name)
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("reading the secret %s: %s has no such file; create it with "+
			"`scaler certs init --dir DIR`, which makes a subdirectory for each program "+
			"(the local stack creates its own): %w", name, dir, err)
	}
	if err != nil {
		return "", fmt.Errorf("reading the secret %s in %s: %w", name, dir, err)
	}
	if info.Size() > maxFileBytes {
		return "", fmt.Errorf(
			"reading the secret %s in %s: %d bytes exceeds the limit of %d; check that it is the right file",
			name, dir, info.Size(), maxFileBytes)
	}
	raw, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("reading the secret %s in %s: %w", name, dir, err)
	}
	value := strings.TrimSpace(string(raw))
	if strings.Trim(value, "\x00") == "" { // some file systems leave zeros after a power loss
		return "", fmt.Errorf(
			"reading the secret %s in %s: the file is empty; restore it from a backup, or delete %s and generate a new one "+
				"with `scaler certs init` (the local stack and the single container do so at startup)", name, dir, path)
	}
	return value, nil
}
