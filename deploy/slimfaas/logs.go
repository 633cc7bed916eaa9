package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/slimfaas/slimfaas/deploy/internal/cli/local"
	"github.com/slimfaas/slimfaas/edge/cli"
	"github.com/slimfaas/slimfaas/shared/api/logquery"
)

// CopyLogs implements cli.Platform. It calls kubectl or docker, or reads the files of a local stack.
func (connector *edgeConnector) CopyLogs(c *cobra.Command, kind cli.Kind, name string, options logquery.Options) error {
	chosen, err := connector.choose(c.Context())
	if err != nil {
		return err
	}
	if kind == cli.KindProcess {
		if chosen.stack == nil {
			return local.WithServiceAdvice(cli.UnknownProcessError(name))
		}
		return processLogs{chosen.stack.Dir}.copyLog(c.Context(), c.OutOrStdout(), name, options)
	}
	group, ctx := errgroup.WithContext(c.Context())
	readers, err := chosen.logReaders(ctx, c, kind, name, options)
	if err != nil {
		return cli.LogsUnavailable(err)
	}
	if !options.Follow {
		group.SetLimit(1)
	}
	for _, read := range readers {
		group.Go(read)
	}
	return group.Wait()
}

// logReaders returns functions that each print one log of a function or component to the output of c.
func (in *installation) logReaders(
	ctx context.Context, c *cobra.Command, kind cli.Kind, name string, options logquery.Options,
) ([]func() error, error) {
	switch {
	case in.namespace != "" && kind == cli.KindComponent:
		replica, _ := c.Flags().GetString("replica")
		argv := slices.Concat([]string{"kubectl", "logs", "--all-containers", "--prefix"},
			logFlags(options, "--since-time"), []string{"-n", in.namespace}, selectComponentPods(name, replica))
		return []func() error{func() error { return runLogCommand(ctx, c, argv) }}, nil
	case in.namespace != "": // podLogs serves the functions that the edge knows
		return nil, fmt.Errorf("function %q %w", name, cli.ErrUnknownName)
	case in.stack != nil:
		files, err := logFiles(filepath.Join(in.stack.Dir, "logs"), name)
		return logFileReaders(ctx, c.OutOrStdout(), files, options), err
	case in.url != "" && !isOnThisMachine(in.url):
		return nil, fmt.Errorf("the installation in SLIMFAAS_URL does not serve the log of %s: read it on that host, "+
			"add -n NAMESPACE for Kubernetes, or unset SLIMFAAS_URL for the installation on this machine", name)
	}
	containers, err := findContainers(ctx, kind, name)
	if err != nil {
		err = local.WithServiceAdvice(err)
	}
	var readers []func() error
	for _, id := range containers {
		argv := slices.Concat([]string{"docker", "logs"}, logFlags(options, "--since"), []string{id})
		readers = append(readers, func() error { return runLogCommand(ctx, c, argv) })
	}
	return readers, err
}

// logFlags translates options for `kubectl logs` and `docker logs`, which differ only in the name of sinceFlag.
func logFlags(options logquery.Options, sinceFlag string) []string {
	flags := []string{"--tail", strconv.Itoa(options.TailLines)}
	if !options.Since.IsZero() {
		flags = append(flags, sinceFlag, options.Since.UTC().Format(time.RFC3339Nano))
	}
	if options.Timestamps {
		flags = append(flags, "--timestamps")
	}
	if options.Follow {
		flags = append(flags, "--follow")
	}
	return flags
}

func runLogCommand(ctx context.Context, c *cobra.Command, argv []string) error {
	reader := exec.CommandContext(ctx, argv[0], argv[1:]...)
	reader.Stdout, reader.Stderr = c.OutOrStdout(), c.ErrOrStderr()
	if err := reader.Run(); err != nil && ctx.Err() == nil {
		return fmt.Errorf("reading the log with %s: %w", argv[0], err)
	}
	return nil
}

// logFileReaders returns functions that each copy one of the files to out. If there are several, a header
// names the file whenever the output switches to another one, as in tail(1).
func logFileReaders(ctx context.Context, out io.Writer, files []string, options logquery.Options) []func() error {
	var mu sync.Mutex // guards out and lastFile
	var lastFile string
	var readers []func() error
	for _, file := range files {
		write := writerFunc(func(text []byte) (int, error) {
			mu.Lock()
			defer mu.Unlock()
			if len(files) > 1 && file != lastFile {
				if lastFile != "" {
					fmt.Fprintln(out)
				}
				fmt.Fprintf(out, "==> %s <==\n", file)
				lastFile = file
			}
			return out.Write(text)
		})
		readers = append(readers, func() error {
			if err := copyLogFile(ctx, write, file, options); err != nil && ctx.Err() == nil {
				return fmt.Errorf("%s: %w", file, err)
			}
			return nil
		})
	}
	return readers
}

// writerFunc adapts a function to io.Writer.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(text []byte) (int, error) { return f(text) }

// selectComponentPods returns the kubectl arguments that select a component's pods: the one in replica, a queue node
// such as queue-1 or slimfaas-queue-1, or else all.
func selectComponentPods(name, replica string) []string {
	name = strings.TrimPrefix(name, "slimfaas-")
	component, _, hasNumber := strings.Cut(name, "-")
	switch {
	case replica != "":
		return []string{"pod/" + replica}
	case component == "queue" && hasNumber:
		return []string{"pod/slimfaas-" + name}
	}
	return []string{"-l", "app.kubernetes.io/part-of=slimfaas,app.kubernetes.io/component=" + component}
}

// logFiles returns the log files of a local stack for a name. For example, "edge" finds edge-0.log, and
// "shop" finds fn-shop-0.log.
func logFiles(dir, name string) (files []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("listing the logs: %w", err)
	}
	pattern := regexp.MustCompile(fmt.Sprintf(`^((fn-)?%[1]s(-\d+)?|process-%[1]s)\.log$`, regexp.QuoteMeta(name)))
	for _, entry := range entries {
		if pattern.MatchString(entry.Name()) {
			files = append(files, filepath.Join(dir, entry.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%q has no log yet in %s", name, dir)
	}
	return files, nil
}

// findContainers returns the IDs of the containers that have the log of a function or component. The all-in-one
// container has those of all components. While it runs, a service named queue is somebody's application.
func findContainers(ctx context.Context, kind cli.Kind, name string) ([]string, error) {
	if kind != cli.KindComponent {
		return containersOf(ctx, name)
	}
	running, stopped := allInOneContainers(ctx)
	if len(running) > 0 {
		return running, nil
	}
	ids, err := containersOf(ctx, name)
	if err != nil && len(stopped) > 0 {
		return stopped, nil
	}
	return ids, err
}

// allInOneContainers returns the IDs of the containers that run the whole of SlimFaas.
func allInOneContainers(ctx context.Context) (running, stopped []string) {
	// containersOf reports that Docker does not respond.
	out, _ := exec.CommandContext(ctx, "docker", "ps", "-a", "--format", "{{.ID}} {{.State}} {{.Command}}").Output()
	for line := range strings.Lines(string(out)) {
		switch fields := strings.Fields(line); {
		case len(fields) != 3 || strings.Trim(fields[2], `"`) != "/allinone":
		case fields[1] == "running":
			running = append(running, fields[0])
		default:
			stopped = append(stopped, fields[0])
		}
	}
	return running, stopped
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
			return nil, errors.New("no local stack was found, and Docker is not responding; " +
				"change to the project's directory, or select a Kubernetes namespace with -n")
		}
		for id := range strings.FieldsSeq(string(out)) {
			if !strings.Contains(strings.Join(ids, " "), id) {
				ids = append(ids, id)
			}
		}
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("no container found for %q; list the functions with `slimfaas ls`", name)
	}
	return ids, nil
}
