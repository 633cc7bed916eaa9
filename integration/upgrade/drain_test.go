package upgrade

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// A restart lets a request finish if the edge or the scaler is older.
func TestRestartBesideOlderPrograms(t *testing.T) {
	baseBinDir := requireBaseBinDir(t)
	for _, older := range []string{"edge", "scaler"} {
		t.Run(older, func(t *testing.T) {
			records := harness.NewRecords(t)
			c := cluster.Start(t, cluster.Options{
				Queues:    1,
				Functions: records.FunctionsYAML(harness.Function{Name: "api"}),
				Prelude:   map[string]string{older: fmt.Sprintf(`exec '%s/%s' "$@"`, baseBinDir, older)},
			})
			result := make(chan error, 1)
			go func() {
				status, body, err := c.Do(0, http.MethodPost, "/function/api/?ms=12000", nil, []byte("x"))
				result <- harness.CheckStatus(status, http.StatusOK, body, err)
			}()
			c.Eventually(time.Minute, "the request is in progress", func() error {
				if len(records.Requests(t, "api")) == 0 {
					return errors.New("not yet")
				}
				return nil
			})
			harness.NewCLI(t, c).Run("restart api --timeout 10m", 0, "api is restarted")
			harness.Must(t, harness.Receive(t, result))
			status, body, err := c.Get(0, "/function/api/")
			harness.Must(t, harness.CheckStatus(status, http.StatusOK, body, err))
		})
	}
}

// The sleep command works with an older edge.
func TestSleepCommandBesideOlderEdge(t *testing.T) {
	c := cluster.Start(t, cluster.Options{
		Queues:    1,
		Functions: harness.NewRecords(t).FunctionsYAML(harness.Function{Name: "api"}),
		Prelude:   map[string]string{"edge": fmt.Sprintf(`exec '%s/edge' "$@"`, requireBaseBinDir(t))},
	})
	call := func() {
		status, body, err := c.Get(0, "/function/api/")
		harness.Must(t, harness.CheckStatus(status, http.StatusOK, body, err))
	}
	call()
	c.Eventually(time.Minute, "the command puts it to sleep", func() error {
		if output := harness.NewCLI(t, c).Run("sleep api", 0, "api"); output != "api goes to sleep" {
			return errors.New(output)
		}
		return nil
	})
	c.Eventually(time.Minute, "it sleeps", harness.AsleepCondition(c, "api"))
	call()
}
