package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// binaryDir returns the directory of the programs under test.
func (o Options) binaryDir() string {
	if o.Programs != "" {
		return o.Programs
	}
	return Bin()
}

// binaryDir returns the directory from which the stack is started. If there are preludes, it creates a
// directory in which each program with a prelude is a wrapper script. The script ends in exec, so the program
// keeps the pid and the parent that the supervisor expects.
func (c *Cluster) binaryDir() string {
	if len(c.opts.Prelude) == 0 {
		return c.opts.binaryDir()
	}
	if c.bin != "" {
		return c.bin
	}
	dir := filepath.Join(c.State, "bin")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		c.t.Fatalf("making a directory for programs: %v", err)
	}
	for _, program := range []string{"local", "queue", "edge", "scaler"} {
		from, to := filepath.Join(c.opts.binaryDir(), program), filepath.Join(dir, program)
		prelude, wrapped := c.opts.Prelude[program]
		var err error
		if wrapped {
			script := fmt.Sprintf("#!/bin/sh\n%s\nexec %s \"$@\"\n", prelude, from)
			err = os.WriteFile(to, []byte(script), 0o700)
		} else if program == "local" { // copied, because it finds the other programs next to its own file
			var content []byte
			content, err = os.ReadFile(from)
			if err == nil {
				err = os.WriteFile(to, content, 0o700)
			}
		} else {
			err = os.Symlink(from, to)
		}
		if err != nil {
			c.t.Fatalf("preparing %s: %v", program, err)
		}
	}
	c.bin = dir
	return dir
}

// RewriteEnv returns a prelude that rewrites an environment variable with sed expressions.
func RewriteEnv(variable string, expressions ...string) string {
	quoted := make([]string, 0, len(expressions))
	for _, e := range expressions {
		quoted = append(quoted, "-e '"+e+"'")
	}
	return fmt.Sprintf(`%[1]s=$(printf %%s "$%[1]s" | sed %[2]s); export %[1]s`, variable, strings.Join(quoted, " "))
}
