// Command find prints the arguments of `go test` that select the tests that use one of some functions:
//
//	find testkit.CheckDuration,testkit.Timeout ./edge/... ./queue/...
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/slimfaas/slimfaas/integration/internal/testcalls"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "find:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) < 2 {
		return errors.New("usage: find PACKAGE.FUNCTION[,...] PACKAGES")
	}
	functions, patterns := strings.Split(args[0], ","), args[1:]
	list := exec.CommandContext(context.Background(), "go", "list", "-find", "-f", "{{.ImportPath}} {{.Dir}}")
	list.Args = append(list.Args, patterns...)
	list.Stderr = os.Stderr
	output, err := list.Output()
	if err != nil {
		return fmt.Errorf("listing the packages: %w", err)
	}
	var packages, tests []string
	for line := range strings.Lines(string(output)) {
		importPath, dir, _ := strings.Cut(strings.TrimSuffix(line, "\n"), " ")
		found, err := testcalls.Find(dir, functions...)
		if err != nil {
			return err
		}
		if len(found) > 0 {
			packages = append(packages, importPath)
			tests = append(tests, found...)
		}
	}
	if len(tests) == 0 {
		return fmt.Errorf("no test uses %s: has it been renamed?", args[0])
	}
	fmt.Printf("-run ^(%s)$ %s\n", strings.Join(tests, "|"), strings.Join(packages, " "))
	return nil
}
