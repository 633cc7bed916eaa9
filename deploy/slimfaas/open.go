package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/slimfaas/slimfaas/edge/cli"
)

// openCommand returns the command that opens the dashboard of the edge, SlimFaas's reverse
// proxy, in a browser. It always prints the URL, because the browser may open on another screen, or not at
// all. If the edge is in a Kubernetes namespace, it is reached through `kubectl port-forward`, and the
// command then blocks until Ctrl-C to keep that tunnel open.
func (connector *edgeConnector) openCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "open",
		Short: "Open the dashboard in a browser",
		Long:  "Print the URL of the dashboard and open it in a browser. With -n, forward a port to it until Ctrl-C.",
		Example: `  slimfaas open
  slimfaas open -n slimfaas  # on Kubernetes`,
		Args:              cli.ArgsBetween(0, 0, ""),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			edge, err := connector.connect(c.Context())
			if err != nil {
				return err
			}
			defer edge.Close()
			// List the functions only to check that the edge responds.
			if _, err := edge.Functions(c.Context()); err != nil {
				return err
			}
			address := resolveDashboardURL(c.Context(), edge.URL()+"/")
			fmt.Fprintln(c.OutOrStdout(), address)
			openBrowser(c.Context(), address)
			if connector.chosen.namespace == "" {
				return nil
			}
			fmt.Fprintln(c.ErrOrStderr(), "Forwarding a port to the dashboard. Press Ctrl-C to stop.")
			select {
			case <-c.Context().Done():
				return nil
			case <-connector.tunnelClosed:
				if c.Context().Err() != nil { // Ctrl-C ends kubectl, too
					return nil
				}
				return errors.New("kubectl port-forward exited; run the command again")
			}
		},
	}
}

// resolveDashboardURL returns the URL to which the edge redirects a browser from address, or address itself
// if there is no such redirect. The dashboard may have a port of its own, so only a redirect to the root of
// the same host is accepted.
func resolveDashboardURL(ctx context.Context, address string) string {
	ctx, cancel := context.WithTimeout(ctx, portProbeTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return address
	}
	request.Header.Set("Accept", "text/html")
	request.Close = true
	resp, err := http.DefaultTransport.RoundTrip(request)
	if err != nil {
		return address
	}
	defer resp.Body.Close()
	location, err := resp.Location()
	if err != nil || location.Scheme != "http" || location.Path != "/" || location.Hostname() != request.URL.Hostname() {
		return address // some other redirect, such as a proxy's to its login page
	}
	return (&url.URL{Scheme: location.Scheme, Host: location.Host, Path: location.Path}).String()
}

// openBrowser opens a URL in the user's browser, if there is one. A browser that it starts outlives the
// command, and Ctrl-C does not reach it.
func openBrowser(ctx context.Context, address string) {
	launchers := [][]string{{"xdg-open"}, {"cmd.exe", "/c", "start"}} // the second is for Windows and WSL
	if runtime.GOOS == "darwin" {
		launchers = [][]string{{"open"}}
	}
	for _, launcher := range launchers {
		// address is the URL of the SlimFaas dashboard, so it is safe to pass to the launcher.
		opener := exec.CommandContext(context.WithoutCancel(ctx), launcher[0], append(launcher[1:], address)...)
		opener.SysProcAttr = &detachedProcAttr
		if opener.Start() == nil {
			go func() { _ = opener.Wait() }() // errors do not matter, since the URL was printed
			return
		}
	}
}
