//go:build compose

package allinone

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

const (
	siteHost  = "notes.example.com"
	siteURL   = "http://" + siteHost + "/"
	siteImage = "slimfaas-e2e/site"
)

func importSiteImage(t *testing.T) {
	t.Helper()
	runCommand(t, "", "sh", "-ec",
		`CGO_ENABLED=0 go build -o "$0/site" ./testdata/site; tar -C "$0" -c site | docker import - `+siteImage, t.TempDir())
	t.Cleanup(func() { docker(t, "rmi", siteImage) })
}

// startSite starts a project that claims siteHost, and serves its own name from the directory ./data.
func startSite(t *testing.T, name, otherServices string) composeProject {
	t.Helper()
	p := newProject(t, name)
	if err := os.Mkdir(filepath.Join(p.dir, "data"), 0o755); err != nil {
		t.Fatal(err)
	}
	p.writeFile("data/site", name)
	p.apply(projectHeader + "  " + name + ": {<<: *demo, image: " + siteImage + `, command: [/site], volumes: ["./data:/data"],
    labels: {<<: *fn, SlimFaas/Port: "8080", SlimFaas/Host: ` + siteHost + "}}\n" + otherServices)
	awaitOutput(t, "ls", name, true)
	return p
}

// moveTo renames the project's directory, until the returned function is called or the test ends.
func (p composeProject) moveTo(dir string) (moveBack func()) {
	p.t.Helper()
	if err := os.Rename(p.dir, dir); err != nil {
		p.t.Fatal(err)
	}
	moveBack = sync.OnceFunc(func() {
		if err := os.Rename(dir, p.dir); err != nil {
			p.t.Errorf("moving the project back: %v", err)
		}
	})
	p.t.Cleanup(moveBack)
	return moveBack
}

func awaitSite(t *testing.T, wantStatus int, wantText string) {
	t.Helper()
	eventually(t, "the site responds with "+wantText, func() error {
		if got := visitOnce(t.Context(), siteURL); got.status != wantStatus || !strings.Contains(got.body, wantText) {
			return fmt.Errorf("it responds with %d %s", got.status, got.body)
		}
		return nil
	})
}

// expectOnlySite ends a visitor, and checks that it has been served by no other site than want.
func expectOnlySite(t *testing.T, v *visitor, want string) {
	t.Helper()
	for _, got := range v.finish() {
		if got.status == http.StatusOK && got.body != want {
			t.Errorf("a visitor got %q, want %q or an error", got.body, want)
		}
	}
}

func TestRenamedProjectIsNotWokenEmpty(t *testing.T) {
	importSiteImage(t)
	startOnProxyNetwork(t)
	old := startSite(t, "notes", "")
	awaitSite(t, http.StatusOK, "notes")
	old.awaitState("notes", "exited")
	renamed := composeProject{t, filepath.Join(t.TempDir(), "jots")}
	old.moveTo(renamed.dir)
	if got := visitOnce(t.Context(), siteURL); got.status != http.StatusServiceUnavailable {
		t.Fatalf("the first visit got %d %s, want 503", got.status, got.body)
	}

	v := startVisitor(t, siteURL)
	renamed.compose("up", "-d")
	t.Cleanup(func() { renamed.compose("down") })
	awaitOutput(t, "ls", "notes.jots", true)
	awaitSite(t, http.StatusOK, "notes")
	docker(t, "restart", proxyContainer)
	awaitSite(t, http.StatusOK, "notes")
	awaitOutput(t, "doctor", old.dir+" no longer exists", true)
	renamed.followAdvice("notes", "docker rm "+old.containerOf("notes"))
	awaitSite(t, http.StatusOK, "notes")
	expectOnlySite(t, v, "notes")
}

func TestSiteWaitsForItsDisk(t *testing.T) {
	testkit.SkipIfShort(t) // the agent notices the disk only at its next full sync
	skipUnlessOwnEngine(t) // whose mount namespace the test shares
	importSiteImage(t)
	startOnProxyNetwork(t)
	const mountPoint = "/mnt/disk"
	const dataDir = mountPoint + "/wiki"
	runCommand(t, "", "mount", "-t", "tmpfs", "mnt", "/mnt")
	t.Cleanup(func() {
		if out, err := exec.CommandContext(context.Background(), "umount", "--lazy", "/mnt").CombinedOutput(); err != nil {
			t.Errorf("unmounting /mnt: %v: %s", err, out)
		}
	})
	disk := t.TempDir()
	err := errors.Join(os.Mkdir(mountPoint, 0o755), os.Mkdir(disk+"/wiki", 0o755),
		os.WriteFile(disk+"/wiki/site", []byte("old notes"), 0o644))
	if err != nil {
		t.Fatal(err)
	}
	runCommand(t, "", "mount", "--bind", disk, mountPoint)
	p := newProject(t, "wiki")
	p.apply(projectHeader + "  wiki: {<<: *demo, image: " + siteImage + `, command: [/site], volumes: ["` + dataDir + `:/data"],
    labels: {<<: *fn, SlimFaas/Port: "8080", SlimFaas/Host: ` + siteHost + "}}\n")
	awaitSite(t, http.StatusOK, "old notes")
	p.awaitState("wiki", "exited")

	runCommand(t, "", "umount", mountPoint)
	if got := visitOnce(t.Context(), siteURL); got.status != http.StatusServiceUnavailable {
		t.Fatalf("the first visit got %d %s, want 503", got.status, got.body)
	}
	v := startVisitor(t, siteURL)
	docker(t, "restart", proxyContainer)
	awaitOutput(t, "doctor", dataDir, true)
	awaitSite(t, http.StatusServiceUnavailable, "a path that it mounts is missing")
	for _, url := range []string{siteURL, publicURL + "/status-functions", publicURL + "/status-function/wiki"} {
		if got := visitOnce(t.Context(), url); strings.Contains(got.body, mountPoint) {
			t.Errorf("a visitor of %s got %s, want no path of the host", url, got.body)
		}
	}
	awaitSite(t, http.StatusServiceUnavailable, "up -d")
	if _, err := os.Stat(dataDir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("error of stat below the mount point = %v, want that nothing exists there", err)
	}

	runCommand(t, "", "mount", "--bind", disk, mountPoint)
	awaitSite(t, http.StatusOK, "old notes")
	expectOnlySite(t, v, "old notes")
}

func TestDeletedProjectStartsOnlyWhatNeedsNoFiles(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	importSiteImage(t)
	startOnProxyNetwork(t)
	p := startSite(t, "notes", `  plain: {<<: *demo, labels: *fn}
  backup: {<<: *demo, command: [echo, saved], profiles: [jobs], volumes: ["./data:/data"], labels: {SlimFaas/Job: "true"}}
`)
	p.compose("up", "--no-start", "backup")
	expectJobOutput(t, "backup", "saved")
	p.awaitState("notes", "exited")
	p.awaitState("plain", "exited")
	moveBack := p.moveTo(filepath.Join(t.TempDir(), "trash"))
	v := startVisitor(t, siteURL)
	for range 2 {
		awaitSite(t, http.StatusServiceUnavailable, "broken-function")
		eventually(t, "a function without bind mounts wakes", helloCheck(t, "plain"))
		expectJobOutput(t, "backup", p.dir+" no longer exists")
		docker(t, "restart", proxyContainer)
	}
	awaitSite(t, http.StatusServiceUnavailable, "broken-function")
	moveBack()
	awaitSite(t, http.StatusOK, "notes")
	expectOnlySite(t, v, "notes")
}

// Without a stored owner, the names of the functions would decide, and the copy's comes first.
func TestHostStaysWithItsOwnerAcrossRestarts(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	importSiteImage(t)
	startOnProxyNetwork(t)
	expectOwner := func(want string, change func()) {
		t.Helper()
		awaitSite(t, http.StatusOK, want)
		v := startVisitor(t, siteURL)
		change()
		for _, restart := range []string{"docker restart $0", "docker kill $0; docker start $0"} {
			runCommand(t, "", "sh", "-ec", restart, proxyContainer)
			awaitSite(t, http.StatusOK, want)
		}
		expectOnlySite(t, v, want)
	}
	production := startSite(t, "production", "")
	var copied composeProject
	expectOwner("production", func() {
		copied = startSite(t, "copy", "")
		copied.compose("stop")
		production.compose("up", "-d", "--force-recreate")
	})
	expectOwner("production", func() {
		production.compose("down")
		awaitSite(t, http.StatusServiceUnavailable, "Function is down")
		docker(t, "restart", proxyContainer)
		awaitSite(t, http.StatusServiceUnavailable, "Function is down")
		production.compose("up", "-d")
	})
	production.compose("down")
	copied.compose("up", "-d")
	expectOwner("copy", func() {})
	production.compose("up", "-d")
	expectOwner("production", func() { awaitOutput(t, "explain copy", "it belongs to production", true) })
}

// The migration's container has lost the network too, and must not make a later deployment fail.
func TestFollowingTheAdviceAfterANetworkPrune(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	startOnProxyNetwork(t)
	p := startProject(t, "shop", projectHeader+`  migrate: {<<: *demo, networks: [default], command: [echo, done]}
  app: {<<: *demo, networks: [default, proxy], labels: *fn,
    depends_on: {migrate: {condition: service_completed_successfully}}}
`)
	p.awaitState("app", "exited")
	docker(t, "network", "rm", "shop_default")
	p.followAdvice("app", "docker compose up -d --force-recreate")
	eventually(t, "it responds", helloCheck(t, "app"))
	p.compose("up", "-d")
	awaitOutput(t, "logs scaler", "run `docker logs CONTAINER`", true)
}
