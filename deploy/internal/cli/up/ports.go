package up

import (
	"slices"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/program"
)

// applyPortFlag gives the value of --port, if that is set, to the application's only HTTP function.
func (o *options) applyPortFlag(m *manifest.Manifest) error {
	if o.port == 0 {
		return nil
	}
	var candidates []*manifest.Function
	for i := range m.Functions {
		if m.Functions[i].AcceptsHTTPPort() {
			candidates = append(candidates, &m.Functions[i])
		}
	}
	if len(candidates) != 1 {
		return program.UsageErrorf("--port needs exactly one HTTP function, but there are %d: set %s in the manifest",
			len(candidates), function.AnnotationListen)
	}
	f := candidates[0]
	*f = f.WithHTTPPort(int(o.port))
	if !slices.Contains(f.Spec.Listen, function.ListenPort{Port: int(o.port)}) {
		return program.UsageErrorf("--port %d conflicts with %s of %s: choose another port",
			o.port, function.AnnotationListen, f.Name)
	}
	if err := f.CheckEdgePorts(); err != nil {
		return program.UsageErrorf("%w", err)
	}
	return nil
}

// functionURLs returns the addresses to print for a function that runs under name, the preferred one first.
// entryURL is the stack's entry point, and portURLs are those of the function's own ports. goos is the
// operating system on which the user opens them.
func functionURLs(goos, name string, spec *function.Specification, entryURL string, portURLs []string) []string {
	if spec.TCPOnly {
		return portURLs
	}
	var urls []string
	// host is NAME.localhost, or "" if the name is not valid in a host name.
	host := manifest.LocalhostName(name)
	hasHostURL := host != "" && spec.DefaultVisibility != function.Private
	if hasHostURL {
		urls = append(urls, hostURL(entryURL, host))
	}
	// Not every client resolves *.localhost, so a function without an HTTP port also gets its path.
	if !slices.ContainsFunc(portURLs, isHTTPURL) {
		urls = append(urls, entryURL+"/function/"+name+"/")
	}
	urls = append(urls, portURLs...)
	// Safari cannot resolve *.localhost before macOS 26, so the first numeric HTTP address moves to the front.
	if goos == "darwin" && hasHostURL {
		i := 1 + slices.IndexFunc(urls[1:], isHTTPURL)
		return slices.Concat(urls[i:i+1], urls[:i], urls[i+1:])
	}
	return urls
}

// configuredHostURLs returns the URLs for the entries of SlimFaas/Host, except those in printedURLs.
func configuredHostURLs(spec *function.Specification, entryURL string, printedURLs []string) (urls []string) {
	for _, host := range spec.Hosts {
		if url := hostURL(entryURL, host); !slices.Contains(printedURLs, url) {
			urls = append(urls, url)
		}
	}
	for _, entry := range spec.HostPaths {
		urls = append(urls, hostURL(entryURL, entry.Host)+"/"+entry.Path)
	}
	return urls
}

func isHTTPURL(url string) bool { return strings.HasPrefix(url, "http") }
