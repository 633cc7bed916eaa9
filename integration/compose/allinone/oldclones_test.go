//go:build compose

package allinone

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

const releaseImage = "slimfaas-e2e/release"

// releaseOfShop returns a project whose function shop has two replicas, and runs testdata/release with these arguments.
func releaseOfShop(arguments string) string {
	return projectHeader + `  shop: {<<: *demo, image: ` + releaseImage + `, command: [/release, ` + arguments + `],
    labels: {SlimFaas/Function: "true", SlimFaas/Port: "8080", SlimFaas/ReplicasAtStart: "2",
      SlimFaas/AsyncPaths: /hooks, SlimFaas/Host: ` + siteHost + `}}`
}

func startShop(t *testing.T) (p composeProject, clone string) {
	t.Helper()
	testkit.SkipIfShort(t)
	if isCompose1(t) {
		t.Skip("Compose 1 stops a container before it creates the new one")
	}
	runCommand(t, "", "sh", "-ec", `CGO_ENABLED=0 go build -o "$0/release" ./testdata/release
		tar -C "$0" -c release | docker import - `+releaseImage, t.TempDir())
	t.Cleanup(func() { docker(t, "rmi", "-f", releaseImage) })
	startOnProxyNetwork(t)
	p = startProject(t, "shop", releaseOfShop("v0"))
	return p, awaitNewClone(t, "")
}

// awaitNewClone waits until shop has two ready replicas, and its only clone is not old.
func awaitNewClone(t *testing.T, old string) (id string) {
	t.Helper()
	eventually(t, "a new clone has replaced the old one", func() error {
		clones := listClones(t)
		if len(clones) != 1 || clones[0] == old {
			return fmt.Errorf("the clones are %q: %s", clones, runEdgeCommand(t, "explain shop"))
		}
		id = clones[0]
		return nil
	})
	awaitOutput(t, "ls", " 2/2 ", true)
	return id
}

// sendToSite returns the response, whose body is closed when the test ends.
func sendToSite(t *testing.T, method, path string, wantStatus int) (http.Header, io.Reader) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, publicURL+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Host = siteHost
	response, err := (&http.Client{Timeout: waitTimeout}).Do(request)
	if err != nil {
		t.Fatalf("%s %s failed: %v", method, path, err)
	}
	t.Cleanup(func() { response.Body.Close() })
	if response.StatusCode != wantStatus {
		t.Fatalf("%s %s got %s, want %d", method, path, response.Status, wantStatus)
	}
	return response.Header, response.Body
}

// streamFrom opens streamed responses until the clone serves one, and checks in the background that it is not cut.
func streamFrom(t *testing.T, wg *sync.WaitGroup, clone string) {
	t.Helper()
	eventually(t, "the clone serves a stream", func() error {
		header, body := sendToSite(t, http.MethodGet, "/stream", http.StatusOK)
		if got := header.Get("Replica"); got != clone {
			return fmt.Errorf("%s serves it", got)
		}
		wg.Go(func() {
			if got, err := io.ReadAll(body); err != nil || !strings.HasSuffix(string(got), "end") {
				t.Errorf("the stream from the clone %s = %q, %v, want it to reach its end", clone, got, err)
			}
		})
		return nil
	})
}

func expectAllServed(t *testing.T, v *visitor) {
	t.Helper()
	visits := v.finish()
	t.Logf("figure %d visits", len(visits))
	for _, got := range visits {
		if got.status != http.StatusOK {
			t.Errorf("a visitor got %d %s, want 200", got.status, got.body)
		}
	}
}

func TestDeploymentsWithACloneFailNoCall(t *testing.T) {
	p, clone := startShop(t)
	deployments := 2
	if os.Getenv("SLIMFAAS_FULL") != "" {
		deployments = 20
	}
	v := startVisitor(t, siteURL)
	var streams sync.WaitGroup
	defer streams.Wait()
	for version := 1; version <= deployments; version++ {
		streamFrom(t, &streams, clone)
		before, _ := sendToSite(t, http.MethodPost, "/hooks/paid", http.StatusAccepted)
		p.apply(releaseOfShop(fmt.Sprint("v", version)))
		after, _ := sendToSite(t, http.MethodPost, "/hooks/paid", http.StatusAccepted)
		clone = awaitNewClone(t, clone)
		for _, header := range []http.Header{before, after} {
			awaitOutput(t, "calls "+header.Get("SlimFaas-Element-Id"), "Succeeded", true)
		}
	}
	expectAllServed(t, v)
}

func TestOldCloneOutlastsAReleaseThatCrashes(t *testing.T) {
	p, clone := startShop(t)
	v := startVisitor(t, siteURL)
	for _, version := range []string{"v1", "v2"} {
		p.apply(releaseOfShop(version + ", crash"))
		awaitOutput(t, "doctor", "exited with code 1", true)
		awaitOutput(t, "doctor", "shop is served by clones of its previous release", true)
		awaitSite(t, http.StatusOK, "v0")
	}
	p.apply(releaseOfShop("v3"))
	clone = awaitNewClone(t, clone)
	awaitSite(t, http.StatusOK, "v3")
	awaitOutput(t, "doctor", "previous release", false)

	p.apply(releaseOfShop("v4, crash"))
	awaitOutput(t, "doctor", "previous release", true)
	expectAllServed(t, v)
	runEdgeCommand(t, "sleep shop")
	eventually(t, "the old clone does not delay the sleep", func() error {
		if clones := listClones(t); len(clones) > 0 {
			return fmt.Errorf("the clones are %q, among them perhaps %s", clones, clone)
		}
		return nil
	})
}
