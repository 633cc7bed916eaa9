package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

const previewTestLabel = "previews-test"

// previewApp is the manifest of every environment in TestPreviews. The job's runs wait while api is paused.
var previewApp = strings.ReplaceAll(functionManifest("Deployment", "web", "Host", "shop.example.com")+
	functionManifest("Deployment", "api", "SubscribeStream", "orders", "Schedules", `[{"Schedule":"0 0 29 2 *","Path":"/"}]`)+
	strings.Replace(jobManifest("seed", 1, "[echo, done]"), `SlimFaas/Job: "true"`, `SlimFaas/Job: "true", SlimFaas/DependsOn: api`, 1),
	"periodSeconds: 10", "periodSeconds: 1")

func namespaceManifest(name, annotations string) string {
	return fmt.Sprintf("---\napiVersion: v1\nkind: Namespace\nmetadata: {name: %s, labels: {%s: x}, annotations: {%s}}\n",
		name, previewTestLabel, annotations)
}

// storedState is an element of GET /namespaces.
type storedState struct {
	Name                                                  string
	Calls, Streams, DataItems, Schedules, Runs, Overrides int
}

func storedIn(t *testing.T) map[string]storedState {
	t.Helper()
	var list []storedState
	if err := json.Unmarshal([]byte(awaitPreviewResponse(t, "GET /namespaces", "", 200, "")), &list); err != nil {
		t.Fatal(err)
	}
	byName := map[string]storedState{}
	for _, n := range list {
		byName[n.Name] = n
	}
	return byName
}

func awaitStored(t *testing.T, want storedState) {
	t.Helper()
	eventually(t, time.Minute, fmt.Sprintf("the queue stores %+v", want), func() error {
		if got := storedIn(t)[want.Name]; got != want {
			return fmt.Errorf("it stores %+v", got)
		}
		return nil
	})
}

func awaitErased(t *testing.T, names ...string) time.Duration {
	t.Helper()
	return eventually(t, time.Minute, "the namespaces are erased", func() error {
		stored := storedIn(t)
		for _, name := range names {
			if left, ok := stored[name]; ok {
				return fmt.Errorf("%+v is left", left)
			}
		}
		return nil
	})
}

// storeWork pauses api, and leaves a call, a stream message, a value, a schedule and a run, all with the same key.
func storeWork(t *testing.T, namespace string) {
	t.Helper()
	awaitPreviewResponse(t, "PUT /pause/api."+namespace, "", 204, "")
	awaitJobResponse(t, "POST /async-function/api."+namespace+"/events", "old-call", 202, "")
	awaitPreviewResponse(t, "GET /namespaces", "", 200, "")
	awaitJobResponse(t, "POST /publish-stream/orders@"+namespace+"/events", "old-message", 202, "")
	awaitJobResponse(t, "POST /data/sets/seeded?namespace="+namespace, "old-value", 200, "")
	awaitJobResponse(t, "POST /job-schedules/seed."+namespace, `{"Schedule":"0 0 29 2 *"}`, 201, "")
	awaitJobResponse(t, "POST /job/seed."+namespace, `{}`, 202, "")
	awaitStored(t, storedState{Name: namespace, Calls: 2, Streams: 1, DataItems: 1, Schedules: 2, Runs: 1, Overrides: 1})
}

// expectEmptyStart checks a new namespace after storeWork in the old one. It ends with api's stream and scheduled call.
func expectEmptyStart(t *testing.T, namespace string) {
	t.Helper()
	received := awaitPreviewResponse(t, "GET /function/api."+namespace+"/events", "", 200, "")
	awaitStored(t, storedState{Name: namespace, Streams: 1, Schedules: 1})
	awaitPreviewResponse(t, "GET /data/sets/seeded?namespace="+namespace, "", 404, "")
	// An earlier preview has used this key with another body, which would get 422.
	awaitJobResponse(t, "POST /async-function/web."+namespace+"/events", "seed of "+t.Name(), 202, "")
	awaitPreviewResponse(t, "GET /function/web."+namespace+"/events", "", 200, "seed of "+t.Name())
	received += awaitPreviewResponse(t, "GET /function/api."+namespace+"/events", "", 200, "")
	if strings.Contains(received, "old-") {
		t.Errorf("the new api received %s, want nothing of the old one's", received)
	}
	if jobs := kubectl(t, "get", "jobs", "-n", namespace, "-o", "name"); jobs != "" {
		t.Errorf("the new namespace has the Jobs %s, want none", jobs)
	}
}

// expectNothingLost checks a new namespace after storeWork in the old one, and resumes api.
func expectNothingLost(t *testing.T, namespace string, before storedState) {
	t.Helper()
	awaitPreviewResponse(t, "GET /function/api."+namespace+"/", "", 503, "paused")
	awaitStored(t, before)
	awaitPreviewResponse(t, "DELETE /pause/api."+namespace, "", 204, "")
	awaitPreviewResponse(t, "GET /function/api."+namespace+"/events", "", 200, "old-call")
	awaitPreviewResponse(t, "GET /function/api."+namespace+"/events", "", 200, "old-message")
	awaitPreviewResponse(t, "GET /data/sets/seeded?namespace="+namespace, "", 200, "old-value")
}

func tryRequestByHost(url, host string) (int, string, error) {
	request, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	request.Host = host
	resp, err := client.Do(request)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(body), err
}

func requestByHost(t *testing.T, url, host string) (int, string) {
	t.Helper()
	status, body, err := tryRequestByHost(url, host)
	if err != nil {
		t.Fatal(err)
	}
	return status, body
}

// startProductionTraffic sends production visits, async calls, stream messages and counter writes. stop checks that
// none failed or was lost, and returns their number.
func startProductionTraffic(t *testing.T) (stop func() int) {
	t.Helper()
	awaitPreviewResponse(t, "GET /function/web.production/", "", 200, "")
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	rounds := 0
	running.Go(func() {
		ticker := time.NewTicker(200 * time.Millisecond)
		defer ticker.Stop()
		for ; ctx.Err() == nil; <-ticker.C {
			rounds++
			check := func(request string, status int, body string, err error) {
				if err != nil || status >= 300 {
					t.Errorf("production's %s = %d %s, %v, want success", request, status, body, err)
				}
			}
			status, body, err := tryRequestByHost("http://10.244.0.1:30087/", "shop.example.com")
			check("visit", status, body, err)
			for _, path := range []string{
				"/async-function/api.production/hello/x", "/publish-stream/orders/hello/x",
				"/data/sets/rounds/incr?namespace=production",
			} {
				status, body, _, err = sendRequest(http.MethodPost, path, nil, "")
				check(path, status, body, err)
			}
		}
	})
	return func() int {
		cancel()
		running.Wait()
		if got := awaitPreviewResponse(t, "GET /data/sets/rounds?namespace=production", "", 200, ""); got != fmt.Sprint(rounds) {
			t.Errorf("production's counter = %s, want %d", got, rounds)
		}
		eventually(t, time.Minute, "production's calls are delivered", func() error {
			if storedIn(t)["production"].Calls > 0 {
				return errors.New("some are unfinished")
			}
			return nil
		})
		awaitPreviewResponse(t, "GET /dead-letters/api.production", "", 200, "[]")
		return 4 * rounds
	}
}
