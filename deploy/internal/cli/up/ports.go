package up

import (
	"errors"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/slimfaas/slimfaas/deploy/internal/manifest"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/program"
)

// portFlag is the value of --port. pflag's own uint16 would answer 99999 with "must be a non-negative integer".
type portFlag uint16

func (p *portFlag) String() string { return strconv.Itoa(int(*p)) }
func (*portFlag) Type() string     { return "uint16" }

func (p *portFlag) Set(text string) error {
	port, err := strconv.ParseUint(text, 0, 16)
	if err != nil {
		return errors.New("must be a port from 1 to 65535")
	}
	*p = portFlag(port)
	return nil
}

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

// functionURLs returns the addresses to print for a public function that runs under name, the preferred one first.
// entryURL is the stack's entry point, and portURLs are those of the function's own ports. goos is the
// operating system on which the user opens them.
func functionURLs(goos, name string, spec *function.Specification, entryURL string, portURLs []string) []string {
	if spec.TCPOnly {
		return portURLs
	}
	var urls []string
	// host is NAME.localhost, or "" if the name is not valid in a host name.
	host := manifest.LocalhostName(name)
	hasHostURL := host != ""
	if hasHostURL {
		urls = append(urls, hostURL(entryURL, host))
	}
	// Not every client resolves *.localhost, so a function without an HTTP port also gets its path.
	if !slices.ContainsFunc(portURLs, isHTTPURL) && !spec.HasOwnHost {
		urls = append(urls, entryURL+"/function/"+name+"/")
	}
	urls = append(urls, portURLs...)
	// Safari cannot resolve *.localhost before macOS 26, so the first numeric HTTP address moves to the front.
	if goos == "darwin" && hasHostURL && slices.ContainsFunc(urls[1:], isHTTPURL) {
		i := 1 + slices.IndexFunc(urls[1:], isHTTPURL)
		return slices.Concat(urls[i:i+1], urls[:i], urls[i+1:])
	}
	return urls
}

// urlsOf returns those of a function's functionURLs that lead to it. Only the internal port serves a private one.
func (s *session) urlsOf(f manifest.Function) []string {
	name := s.assignedName(f.Name)
	if f.Spec.DefaultVisibility == function.Private && !f.Spec.TCPOnly {
		tcpURLs := slices.DeleteFunc(slices.Clone(s.joinResult.PortURLs[name]), isHTTPURL)
		return append([]string{s.joinResult.Dashboard + "/function/" + name + "/"}, tcpURLs...)
	}
	host := manifest.LocalhostName(name)
	urls := functionURLs(runtime.GOOS, name, &f.Spec, s.joinResult.URL, s.joinResult.PortURLs[name])
	return slices.DeleteFunc(urls, func(url string) bool {
		return s.leadsElsewhere(host, name) && url == hostURL(s.joinResult.URL, host)
	})
}

// hostURLsOf returns the URLs for the entries of SlimFaas/Host that lead to f, except those in printedURLs.
func (s *session) hostURLsOf(f manifest.Function, printedURLs []string) (urls []string) {
	for _, entry := range f.Spec.HostEntries() {
		url := hostURL(s.joinResult.URL, entry.Host)
		if entry.Path != "" {
			url += "/" + entry.Path
		}
		if !slices.Contains(printedURLs, url) && !s.leadsElsewhere(entry.String(), s.assignedName(f.Name)) {
			urls = append(urls, url)
		}
	}
	return urls
}

// leadsElsewhere reports whether another function than the named one has an entry of SlimFaas/Host.
func (s *session) leadsElsewhere(hostEntry, name string) bool {
	holder := s.joinResult.HostHolders[hostEntry]
	return holder != "" && holder != name
}

func isHTTPURL(url string) bool { return strings.HasPrefix(url, "http") }
