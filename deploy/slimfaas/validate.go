package main

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	check "github.com/slimfaas/slimfaas/deploy/internal/cli/validate"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/util/printable"
	"github.com/slimfaas/slimfaas/shared/util/userinput"
)

// validateCommand returns the command that checks files before they are deployed.
func validateCommand(environ []string) *cobra.Command {
	var envFiles []string
	c := &cobra.Command{
		Use:   "validate [FILE…]",
		Short: "Check manifests, Compose files and Helm values for errors",
		Long: `Check the SlimFaas annotations and settings in local manifests, Compose files, Kubernetes manifests and
Helm values before you deploy them. Use - to read standard input. Without a file, the slimfaas.local.yaml of
this directory or the nearest parent is checked.

The exit status is 0 if all files are valid, otherwise 2.`,
		Example: `  slimfaas validate compose.yaml
  slimfaas validate k8s/*.yaml`,
		Args: cli.ArgsBetween(0, math.MaxInt, ""),
		RunE: func(c *cobra.Command, files []string) error {
			if len(files) == 0 {
				file, err := findManifest()
				if err != nil {
					return err
				}
				files = []string{file}
			}
			for _, envFile := range envFiles {
				if _, err := os.Stat(envFile); err != nil {
					return program.UsageErrorf("reading --env-file: %w", err)
				}
			}
			hasErrors := false
			reports := make([]*check.Report, len(files))
			for i, file := range files {
				report, err := validateFile(c, environ, envFiles, file)
				if err != nil {
					return err
				}
				reports[i], hasErrors = report, hasErrors || report.HasErrors()
			}
			// A Kubernetes Service in one file may send traffic directly to a function in another, bypassing
			// SlimFaas, so check every pair.
			for i, report := range reports {
				printFindings(c, files[i], report.UnusedAllowFromWarnings(reports))
				for _, other := range reports {
					if other != report {
						printFindings(c, files[i], report.ServiceBypassWarnings(other))
					}
				}
			}
			if hasErrors {
				return program.UsageErrorf("validation failed")
			}
			return nil
		},
	}
	c.Flags().StringArrayVar(&envFiles, "env-file", nil,
		"file of NAME=value lines for ${NAME} in a local manifest or Compose file")
	return c
}

// findManifest returns the manifest of the working directory or of its nearest parent that has one.
func findManifest() (string, error) {
	dir, err := os.Getwd()
	if err != nil {
		return "", fmt.Errorf("getting the working directory: %w", err)
	}
	for ; ; dir = filepath.Dir(dir) {
		file := filepath.Join(dir, local.DefaultFile)
		if _, err := os.Stat(file); err == nil {
			return file, nil
		}
		if dir == filepath.Dir(dir) {
			return "", program.UsageErrorf("no %s in this directory or above: specify the files to check", local.DefaultFile)
		}
	}
}

// printFindings prints one line for each finding, without any terminal escape sequences that the file
// contained.
func printFindings(c *cobra.Command, file string, findings []check.Finding) {
	for _, finding := range findings {
		fmt.Fprintln(c.OutOrStdout(), printable.String(file+":"+finding.String()))
	}
}

// validateFile checks one file and prints the result. A local manifest is passed to `slimfaas local validate`
// instead, and yields an empty report.
func validateFile(c *cobra.Command, environ, envFiles []string, file string) (*check.Report, error) {
	in := c.InOrStdin()
	if file != "-" {
		opened, err := os.Open(file)
		if err != nil {
			return nil, program.UsageErrorf("%w", err)
		}
		defer opened.Close()
		in = opened
	}
	content, err := io.ReadAll(io.LimitReader(in, 64<<20))
	if err != nil {
		return nil, fmt.Errorf("reading %s: %w", file, err)
	}
	report, err := check.CheckFile(c.Context(), content, check.Source{Path: file, Environ: environ, EnvFiles: envFiles})
	if errors.Is(err, check.ErrLocalManifest) {
		// The second argument selects where a stack's programs come from. It has no effect on validation.
		local := local.New(environ, local.SameExecutable)
		args := []string{"validate", "-f", file}
		for _, envFile := range envFiles {
			args = append(args, "--env-file", envFile)
		}
		local.SetArgs(args)
		local.SetOut(c.OutOrStdout())
		local.SetErr(c.ErrOrStderr())
		local.SilenceErrors = true
		local.SilenceUsage = true
		return &check.Report{}, local.ExecuteContext(c.Context())
	}
	if err != nil {
		return nil, program.UsageErrorf("%s: %w", file, err)
	}
	printFindings(c, file, report.Findings)
	if !report.HasErrors() {
		fmt.Fprintf(c.OutOrStdout(), "ok: %s, %s with %s and %s\n", file, report.FileKind,
			userinput.FormatCount(report.FunctionCount, "function"), userinput.FormatCount(report.JobCount, "job"))
		for _, line := range report.Functions {
			fmt.Fprintln(c.OutOrStdout(), "  "+printable.Escape(line))
		}
	}
	return report, nil
}
