package statusview

import "testing"

func TestDomainBehindProxyHasNoPort(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]int{"blog.example.com": 0, "blog.localhost": 30021, "": 30021} {
		if got := (Address{Port: 30021, BehindProxy: true}).WithHost(host).Port; got != want {
			t.Errorf("%q has the port %d, want %d", host, got, want)
		}
	}
}
