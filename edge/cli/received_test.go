package cli_test

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/cli"
)

func TestJSONOutputKeepsUnknownFields(t *testing.T) {
	t.Parallel()
	for command, response := range map[string]string{
		"hosts ls":           `[{"Host":"shop.example","Added":1}]`,
		"namespaces":         `[{"Name":"pr-7","Added":1}]`,
		"workers ls":         `[{"Name":"reports","Added":1}]`,
		"calls shop --retry": `{"Retried":2,"Added":1}`,
	} {
		address := cli.StartServer(t, func(w http.ResponseWriter, _ *http.Request) {
			_, _ = io.WriteString(w, response)
		})
		status, out, errText := runCommand(t, address, strings.Fields(command+" --json")...)
		if status != 0 || !strings.Contains(out, `"Added": 1`) {
			t.Errorf("%s: status %d, output %q, error %q", command, status, out, errText)
		}
	}
}
