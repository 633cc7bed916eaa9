package manifest

import (
	"strings"
	"testing"
	"time"
)

func readFunctionWith(keys string) (Function, error) {
	m, err := ReadText("/shop/m.yaml", []byte("functions: {shop: {command: [x], "+keys+"}}"), nil)
	if err != nil {
		return Function{}, err
	}
	return m.Functions[0], nil
}

func TestOnlySignalDoesNotTurnOnShutdownHook(t *testing.T) {
	t.Parallel()
	const grace = 5 * time.Second
	for keys, want := range map[string]Shutdown{
		"":                                  {Timeout: grace},
		"shutdown: {}":                      {Timeout: grace, Path: "/shutdown"},
		"shutdown: {signal: SIGINT}":        {Timeout: grace, Signal: "SIGINT"},
		"shutdown: {signal: quit}":          {Timeout: grace, Signal: "SIGQUIT"},
		"shutdown: {signal: INT, path: /q}": {Timeout: grace, Signal: "SIGINT", Path: "/q"},
		"shutdown: {signal: INT, timeoutSeconds: 1}": {Timeout: time.Second, Signal: "SIGINT", Path: "/shutdown"},
	} {
		if f, err := readFunctionWith(keys); err != nil || f.Shutdown != want {
			t.Errorf("%s: %+v, %v; want %+v", keys, f.Shutdown, err, want)
		}
	}
}

func TestInvalidSignalOrWatchIsReported(t *testing.T) {
	t.Parallel()
	for keys, want := range map[string]string{
		"shutdown: {signal: SIGKILL}": "must be one of SIGTERM, SIGINT",
		"shutdown: {signal: 2}":       "must be one of SIGTERM, SIGINT",
		"watch: src":                  "must be true or false",
		"stop_signal: SIGINT":         "use shutdown: {signal: SIGINT}",
	} {
		if _, err := readFunctionWith(keys); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", keys, err, want)
		}
	}
}
