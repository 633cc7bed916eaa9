package up

import (
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

func TestFunctionURLsPutNumericAddressFirstOnMacOS(t *testing.T) {
	t.Parallel()
	const (
		entry    = "http://127.0.0.1:30021"
		named    = "http://shop.localhost:30021"
		path     = entry + "/function/shop/"
		httpPort = "http://127.0.0.1:31857"
		tcpPort  = "127.0.0.1:5432"
	)
	hosted := function.Specification{HasOwnHost: true}
	for _, c := range []struct {
		goos           string
		spec           function.Specification
		portURLs, want []string
	}{
		{goos: "linux", want: []string{named, path}},
		{goos: "linux", portURLs: []string{tcpPort, httpPort}, want: []string{named, tcpPort, httpPort}},
		{goos: "darwin", want: []string{path, named}},
		{goos: "darwin", portURLs: []string{httpPort}, want: []string{httpPort, named}},
		{goos: "darwin", portURLs: []string{tcpPort, httpPort}, want: []string{httpPort, named, tcpPort}},
		{goos: "darwin", spec: hosted, want: []string{named}},
	} {
		if got := functionURLs(c.goos, "shop", &c.spec, entry, c.portURLs); !slices.Equal(got, c.want) {
			t.Errorf("%s with ports %q: got %q, want %q", c.goos, c.portURLs, got, c.want)
		}
	}
}

func TestPortFlagNamesItsRange(t *testing.T) {
	t.Parallel()
	var port portFlag
	for _, text := range []string{"65536", "-1", "http"} {
		if err := port.Set(text); err == nil || !strings.Contains(err.Error(), "from 1 to 65535") {
			t.Errorf("Set(%q) = %v, want an error with the range of ports", text, err)
		}
	}
	if err := port.Set("65535"); err != nil || port != 65535 {
		t.Errorf("Set(65535) = %v and the port %d, want nil and 65535", err, port)
	}
}
