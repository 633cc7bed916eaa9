package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// binaryDir returns the directory of the programs under test: Options.Programs if it is set, and otherwise
// the default directory, which Bin returns.
func (o Options) binaryDir() string {
	if o.Programs != "" {
		return o.Programs
	}
	return Bin()
}

// ensureBinaryDir returns the directory from which the programs are started.
//
// Options.Prelude maps a program's name to a pre-exec script: shell code that runs just before the program.
// If there are any, ensureBinaryDir creates a directory in which each such program is replaced by a wrapper.
// The wrapper runs the script and then calls exec, so the program keeps the pid and the parent that the
// supervisor expects.
func (c *Cluster) ensureBinaryDir() string {
	if len(c.opts.Prelude) == 0 {
		return c.opts.binaryDir()
	}
	if c.wrapperDir != "" {
		return c.wrapperDir
	}
	stateDir := c.State
	dir := filepath.Join(stateDir, "bin")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		c.t.Fatalf("making a directory for programs: %v", err)
	}
	for _, program := range []string{"local", "queue", "edge", "scaler"} {
		realBinary, wrapperPath := filepath.Join(c.opts.binaryDir(), program), filepath.Join(dir, program)
		preExecScript, hasScript := c.opts.Prelude[program]
		var err error
		if hasScript {
			quotedBinary := "'" + strings.ReplaceAll(realBinary, "'", `'\''`) + "'"
			script := fmt.Sprintf("#!/bin/sh\n%s\nexec %s \"$@\"\n", preExecScript, quotedBinary)
			err = writeExecutable(wrapperPath, []byte(script))
		} else if program == "local" { // copied, because it finds the other programs next to its own file
			var content []byte
			content, err = os.ReadFile(realBinary)
			if err == nil {
				err = writeExecutable(wrapperPath, content)
			}
		} else {
			err = os.Symlink(realBinary, wrapperPath)
		}
		if err != nil {
			c.t.Fatalf("preparing %s: %v", program, err)
		}
	}
	c.wrapperDir = dir
	return dir
}

// writeExecutable writes a program while no other test forks. A child would keep the file open for writing until
// its exec, and running the program in that time would fail with ETXTBSY.
func writeExecutable(path string, content []byte) error {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	return os.WriteFile(path, content, 0o700)
}

// RewriteEnv returns a pre-exec script, for Options.Prelude, that rewrites an environment variable with sed
// expressions.
func RewriteEnv(variable string, expressions ...string) string {
	quoted := make([]string, 0, len(expressions))
	for _, e := range expressions {
		quoted = append(quoted, "-e '"+e+"'")
	}
	return fmt.Sprintf(`%[1]s=$(printf %%s "$%[1]s" | sed %[2]s); export %[1]s`, variable, strings.Join(quoted, " "))
}
