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

// extendLogsCommand makes the `logs NAME [RUN]` command c also show logs that the API of the edge (the proxy)
// does not serve, such as those of SlimFaas' own programs: edge, queue and scaler. Those logs are kept by
// whatever runs the processes, so the command calls kubectl, tail or docker, depending on the installation.
func (connector *edgeConnector) extendLogsCommand(c *cobra.Command) {
	runViaEdge := c.RunE
	c.Long = c.Short + ". The names edge, queue and scaler mean those programs of SlimFaas."
	c.RunE = func(c *cobra.Command, args []string) error {
		var edgeErr error
		if !componentNamePattern.MatchString(args[0]) {
			edgeErr = runViaEdge(c, args)
			// A second argument names a run of a job, for which there is no such fallback.
			if !cli.IsLogsUnavailable(edgeErr) || len(args) > 1 {
				return edgeErr
			}
		}
		follow, _ := c.Flags().GetBool("follow") // cannot fail: the command defines both flags
		tailLines, _ := c.Flags().GetInt("tail")
		commands, err := connector.logCommands(c.Context(), args[0], tailLines, follow)
		if err != nil {
			return cmp.Or(edgeErr, err)
		}
		var group errgroup.Group
		if !follow {
			group.SetLimit(1)
		}
		for _, argv := range commands {
			group.Go(func() error { return runLogCommand(c.Context(), c.OutOrStdout(), c.ErrOrStderr(), argv) })
		}
		return group.Wait()
	}
}

func runLogCommand(ctx context.Context, out, stderr io.Writer, argv []string) error {
	reader := exec.CommandContext(ctx, argv[0], argv[1:]...)
	reader.Stdout, reader.Stderr = out, stderr
	if err := reader.Run(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("reading the log with %s: %w", argv[0], err)
	}
	return nil
}

// logCommands returns the command lines that print the logs of a function or component.
func (connector *edgeConnector) logCommands(
	ctx context.Context, name string, tailLines int, follow bool,
) ([][]string, error) {
	tailArg := strconv.Itoa(tailLines)
	if connector.kubernetesNamespace != "" {
		selector, err := connector.kubectlTarget(ctx, name)
		argv := append([]string{"kubectl", "logs", "--all-containers", "--prefix", "--tail", tailArg}, selector...)
		if follow {
			argv = append(argv, "--follow")
		}
		return [][]string{argv}, err
	}
	// A local stack is a SlimFaas that runs as plain processes. Use the first one found for the working
	// directory.
	if stacks := localStacks(ctx, connector.environ); len(stacks) > 0 {
		files, err := logFiles(filepath.Join(stacks[0].Dir, "logs"), name)
		argv := []string{"tail", "-n", tailArg}
		if follow {
			argv = append(argv, "-F")
		}
		return [][]string{append(argv, files...)}, err
	}
	containers, err := containersOf(ctx, name)
	var commands [][]string
	for _, id := range containers {
		argv := []string{"docker", "logs", "--tail", tailArg, id}
		if follow {
			argv = append(argv, "--follow")
		}
		commands = append(commands, argv)
	}
	return commands, err
}

// componentNamePattern matches the names of SlimFaas' own programs. In a local stack each process also has a number.
var componentNamePattern = regexp.MustCompile(`^(edge|queue|scaler)(-[0-9]+)?$`)

// kubectlTarget returns the kubectl arguments that select a function or a component.
func (connector *edgeConnector) kubectlTarget(ctx context.Context, name string) ([]string, error) {
	if component, _, _ := strings.Cut(name, "-"); componentNamePattern.MatchString(name) {
		return []string{"-n", connector.kubernetesNamespace, "-l", "app.kubernetes.io/component=" + component}, nil
	}
	edge, err := connector.connect(ctx)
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
			// A function's name may have the form NAME.NAMESPACE. PodType is its kind of workload, such as
			// Deployment.
			shortName, namespace, qualified := strings.Cut(name, ".")
			if !qualified {
				namespace = connector.kubernetesNamespace
			}
			return []string{"-n", namespace, strings.ToLower(f.PodType) + "/" + shortName}, nil
		}
	}
	return nil, edge.UnknownFunctionError(ctx, name)
}

// logFiles returns the log files of a local stack for a name. For example, "edge" finds edge-0.log, and
// "shop" finds fn-shop-0.log.
func logFiles(dir, name string) (files []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("listing the logs: %w", err)
	}
	pattern := regexp.MustCompile(`^(fn-|process-)?` + regexp.QuoteMeta(name) + `(-\d+)?\.log$`)
	for _, entry := range entries {
		if pattern.MatchString(entry.Name()) {
			files = append(files, filepath.Join(dir, entry.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%q has printed nothing yet; the logs are in %s", name, dir)
	}
	return files, nil
}

// containersOf returns the IDs of a Compose service's containers and of the copies that SlimFaas started as
// extra replicas, or the ID of the container with that name.
func containersOf(ctx context.Context, name string) ([]string, error) {
	var ids []string
	for _, filter := range []string{
		"label=com.docker.compose.service=" + name, "label=slimfaas.io/clone-of=" + name,
		"name=^/?" + regexp.QuoteMeta(name) + "$",
	} {
		out, err := exec.CommandContext(ctx, "docker", "ps", "-aq", "--filter", filter).Output()
		if err != nil {
			return nil, errors.New("no local stack runs in this folder, and Docker does not answer: " +
				"go to the folder of `make run`, or name a namespace of Kubernetes with -n")
		}
		for _, id := range strings.Fields(string(out)) {
			if !strings.Contains(strings.Join(ids, " "), id) {
				ids = append(ids, id)
			}
		}
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("there is no container of %q here; `slimfaas ls` lists the functions", name)
	}
	return ids, nil
}
