// Command kubecluster starts a Kubernetes cluster, runs a command with KUBECONFIG pointing to it, and
// then removes the cluster.
//
//	kubecluster [-nodes N] [-network-policies] [-kwok] [-image name=binary[,VARIABLE=value]…]… -- command…
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/slimfaas/slimfaas/integration/kube/cluster"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		stop()
		fmt.Fprintln(os.Stderr, "kubecluster:", err)
		if exitErr, ok := errors.AsType[*exec.ExitError](err); ok {
			os.Exit(exitErr.ExitCode())
		}
		os.Exit(1)
	}
}

func run(ctx context.Context) (err error) {
	userCacheDir, err := os.UserCacheDir()
	if err != nil {
		return fmt.Errorf("find the cache: %w", err)
	}
	options := cluster.Options{Progress: os.Stderr}
	flag.StringVar(&options.Dir, "dir", filepath.Join(os.TempDir(), "slimfaas-e2e"),
		"directory of the run; one cluster at a time")
	flag.StringVar(&options.Cache, "cache", filepath.Join(userCacheDir, "slimfaas-e2e"),
		"directory of the built components")
	flag.StringVar(&options.Source, "components", "components", "directory of the components' modules")
	flag.StringVar(&options.Prebuilt, "prebuilt", "",
		"directory with coredns, kubelet and kube-*, to use instead of building them")
	flag.IntVar(&options.Nodes, "nodes", 1, "number of real nodes")
	flag.BoolVar(&options.NetworkPolicies, "network-policies", false, "enforce NetworkPolicies")
	flag.BoolVar(&options.Kwok, "kwok", false, "simulate nodes")
	flag.BoolVar(&options.StockLimits, "stock-limits", false, "leave the controllers' 20 requests a second")
	logTailBytes := flag.Int("logs", 0, "bytes of each part's log to print when the command fails")
	var imageSpecs []string
	flag.Func("image", "name=binary[,VARIABLE=value]…: an image FROM scratch for the registry, repeated",
		func(s string) error { imageSpecs = append(imageSpecs, s); return nil })
	listMissingPackages := flag.Bool("missing", false,
		"print the Debian packages that this machine lacks, say how to install them, and end")
	flag.Parse()
	if *listMissingPackages {
		if packages := cluster.MissingPackages(); len(packages) > 0 {
			fmt.Println(strings.Join(packages, " "))
		}
		return cluster.CheckPrerequisites()
	}
	if flag.NArg() == 0 {
		return errors.New("no command: kubecluster -- command")
	}
	c, err := cluster.Up(ctx, options)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Down(context.WithoutCancel(ctx))) }()
	for _, imageSpec := range imageSpecs {
		imageAndEnv := strings.Split(imageSpec, ",")
		name, binary, _ := strings.Cut(imageAndEnv[0], "=")
		if err := cluster.PushImage(ctx, name, binary, imageAndEnv[1:]...); err != nil {
			return err
		}
	}
	command := exec.CommandContext(ctx, flag.Arg(0), flag.Args()[1:]...)
	command.Cancel = func() error { return command.Process.Signal(syscall.SIGTERM) }
	command.Stdin = os.Stdin
	command.Stdout = os.Stdout
	command.Stderr = os.Stderr
	command.Env = append(os.Environ(), "KUBECONFIG="+c.Kubeconfig(), "KUBECONFIG_E2E="+c.Kubeconfig(),
		"E2E_CLUSTER_DIR="+options.Dir, fmt.Sprint("E2E_NODES=", options.Nodes))
	if err := command.Run(); err != nil {
		if *logTailBytes > 0 {
			fmt.Fprintln(os.Stderr, c.LogTails(*logTailBytes))
		}
		return fmt.Errorf("%s: %w", flag.Arg(0), err)
	}
	return nil
}
