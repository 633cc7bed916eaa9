package cli

import "testing"

func TestPathArgumentIsEscaped(t *testing.T) {
	t.Parallel()
	for arg, want := range map[string]string{
		"x?y=a b":               "/x?y=a%20b",
		"/a%2Fb c?q=%20+&r[]=1": "/a%2Fb%20c?q=%20+&r[]=1",
		"/tags/C#?color=#fff":   "/tags/C%23?color=%23fff",
		"/100%?p=5%&é=\"\n\xff": "/100%25?p=5%25&%C3%A9=%22%0A%FF",
	} {
		if got := pathArg([]string{"web", arg}); got != want {
			t.Errorf("pathArg() of %q = %q, want %q", arg, got, want)
		}
	}
}
