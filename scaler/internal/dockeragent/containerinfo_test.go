package dockeragent

import (
	"encoding/json"
	"testing"

	"github.com/moby/moby/api/types/container"
)

func TestContainersThatMaySaveDataKeepTheirGracePeriod(t *testing.T) {
	t.Parallel()
	for inspected, want := range map[string]bool{
		`{}`: false,
		`{"Mounts": [{"Type": "bind", "RW": false}, {"Type": "tmpfs", "RW": true}]}`: false,
		`{"Mounts": [{"Type": "bind", "RW": true}]}`:                                 true,
		`{"Mounts": [{"Type": "volume", "RW": true}]}`:                               true,
		`{"Config": {"StopTimeout": 10}}`:                                            true,
		`{"Config": {"Labels": {"SlimFaas/StopTimeoutSeconds": "60"}}}`:              true,
	} {
		c := container.InspectResponse{Config: &container.Config{}}
		if err := json.Unmarshal([]byte(inspected), &c); err != nil {
			t.Fatal(err)
		}
		if got := needsGracePeriod(&c); got != want {
			t.Errorf("needsGracePeriod(%s) = %v, want %v", inspected, got, want)
		}
	}
}
