package published

import (
	"maps"
	"strings"
	"testing"
)

func TestParseDockerPortSyntax(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]Ports{
		"30021:5000,127.0.0.1:30031-30033:5001":                         {5000: 30021, 5001: 30031},
		"[::1]:80:5000/tcp,81:5000":                                     {5000: 80},
		"5000,:5000,0:5000,127.0.0.1::5000,70000:5000,x:y,53:5000/udp,": {},
	} {
		if got := Parse(strings.Split(text, ",")); !maps.Equal(got, want) {
			t.Errorf("%s: %v, expected %v", text, got, want)
		}
	}
}
