package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/slimfaas/slimfaas/shared/cli"
)

// logs lets the command that shows logs also show those of edge, queue and scaler. No edge can tell these: whoever runs the processes keeps
// them, so each kind of installation has its own program for it.
func (p *place) logs(c *cobra.Command) {
	ask := c.RunE
	c.Long = c.Short + ". The names edge, queue and scaler mean those programs of SlimFaas."
	c.RunE = func(c *cobra.Command, args []string) error {
		var refused error
		if !parts.MatchString(args[0]) {
			refused = ask(c, args)
			if !cli.Elsewhere(refused) || len(args) > 1 {
				return refused
			}
		}
		follow, _ := c.Flags().GetBool("follow") // both are flags of this command
		lines, _ := c.Flags().GetInt("tail")
		commands, err := p.readers(c.Context(), args[0], lines, follow)
		if err != nil {
			return cmp.Or(refused, err)
		}
		var all errgroup.Group
		if !follow {
			all.SetLimit(1)
		}
		for _, words := range commands {
			all.Go(func() error { return show(c.Context(), c.OutOrStdout(), c.ErrOrStderr(), words) })
		}
		return all.Wait()
	}
}

func show(ctx context.Context, out, complaints io.Writer, words []string) error {
	reader := exec.CommandContext(ctx, words[0], words[1:]...)
	reader.Stdout, reader.Stderr = out, complaints
	if err := reader.Run(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("reading the log with %s: %w", words[0], err)
	}
	return nil
}

// readers are the command lines that show the logs of name.
func (p *place) readers(ctx context.Context, name string, lines int, follow bool) ([][]string, error) {
	count := strconv.Itoa(lines)
	if p.namespace != "" {
		what, err := p.workload(ctx, name)
		words := append([]string{"kubectl", "logs", "--all-containers", "--prefix", "--tail", count}, what...)
		if follow {
			words = append(words, "--follow")
		}
		return [][]string{words}, err
	}
	if stacks := here(ctx, p.environ); len(stacks) > 0 {
		files, err := logFiles(filepath.Join(stacks[0].Dir, "logs"), name)
		words := []string{"tail", "-n", count}
		if follow {
			words = append(words, "-F")
		}
		return [][]string{append(words, files...)}, err
	}
	containers, err := containersOf(ctx, name)
	var all [][]string
	for _, id := range containers {
		words := []string{"docker", "logs", "--tail", count, id}
		if follow {
			words = append(words, "--follow")
		}
		all = append(all, words)
	}
	return all, err
}

// parts of SlimFaas, whose logs can be asked for beside those of functions. On a laptop each process has a number.
var parts = regexp.MustCompile(`^(edge|queue|scaler)(-[0-9]+)?$`)

// workload is what kubectl calls a function, or a part of SlimFaas.
func (p *place) workload(ctx context.Context, name string) ([]string, error) {
	if component, _, _ := strings.Cut(name, "-"); parts.MatchString(name) {
		return []string{"-n", p.namespace, "-l", "app.kubernetes.io/component=" + component}, nil
	}
	edge, err := p.connect(ctx)
	if err != nil {
		return nil, err
	}
	defer edge.Close()
	functions, err := edge.Functions(ctx)
	if err != nil {
		return nil, err
	}
	for _, f := range functions {
		if f.Name == name {
			short, namespace, elsewhere := strings.Cut(name, ".")
			if !elsewhere {
				namespace = p.namespace
			}
			return []string{"-n", namespace, strings.ToLower(f.PodType) + "/" + short}, nil
		}
	}
	return nil, edge.NoSuch(ctx, name)
}

// logFiles are the logs of a local stack: edge-0 and edge, fn-shop-0 and shop.
func logFiles(dir, name string) (files []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("listing the logs: %w", err)
	}
	its := regexp.MustCompile(`^(fn-|process-)?` + regexp.QuoteMeta(name) + `(-\d+)?\.log$`)
	for _, entry := range entries {
		if its.MatchString(entry.Name()) {
			files = append(files, filepath.Join(dir, entry.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%q has printed nothing yet; the logs are in %s", name, dir)
	}
	return files, nil
}

// containersOf finds the containers of a compose service, the clones of one, or the container with that name.
func containersOf(ctx context.Context, name string) ([]string, error) {
	var all []string
	for _, filter := range []string{"label=com.docker.compose.service=" + name, "label=slimfaas.io/clone-of=" + name, "name=^/?" + regexp.QuoteMeta(name) + "$"} {
		out, err := exec.CommandContext(ctx, "docker", "ps", "-aq", "--filter", filter).Output()
		if err != nil {
			return nil, errors.New("no local stack runs in this folder, and Docker does not answer: go to the folder of `make run`, or name a namespace of Kubernetes with -n")
		}
		for _, id := range strings.Fields(string(out)) {
			if !strings.Contains(strings.Join(all, " "), id) {
				all = append(all, id)
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("there is no container of %q here; `slimfaas ls` lists the functions", name)
	}
	return all, nil
}
