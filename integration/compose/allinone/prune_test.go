//go:build compose

package allinone

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// notesProject has a site with an anonymous volume, whose database has a named one and is on the project's network.
// Only the migration names the database.
const notesProject = projectHeader + `  notes: {<<: *demo, image: ` + siteImage + `, command: [/site], volumes: [/data],
    networks: [default, proxy], depends_on: {migrate: {condition: service_completed_successfully}},
    labels: {SlimFaas/Function: "true", SlimFaas/Port: "8080", SlimFaas/Host: ` + siteHost + `}}
  migrate: {<<: *demo, networks: [default], command: [echo, done], depends_on: [db]}
  db: {<<: *demo, networks: [default], volumes: ["db:/db"], restart: unless-stopped, labels: {SlimFaas/Function: "true"}}
volumes: {db: {}}
`

// dockerClients returns the paths of the different docker commands in PATH.
func dockerClients(t *testing.T) (byVersion map[string]string) {
	t.Helper()
	byVersion = map[string]string{}
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		if path, err := exec.LookPath(filepath.Join(dir, "docker")); err == nil {
			byVersion[runCommand(t, "", path, "version", "-f", "{{.Client.Version}}")] = path
		}
	}
	return byVersion
}

// startSleepingNotes returns a project whose site has stored "precious", once the marker is newer than its containers.
func startSleepingNotes(t *testing.T) composeProject {
	t.Helper()
	runCommand(t, "", "sh", "-ec", `[ -e "$0/site" ] || CGO_ENABLED=0 go build -o "$0/site" ./testdata/site
		tar -C "$0" -c site | docker import - `+siteImage, os.Getenv("ENGINE_DIR"))
	p := startProject(t, "notes", notesProject)
	p.writeFile("site", "precious")
	docker(t, "cp", filepath.Join(p.dir, "site"), p.containerOf("notes")+":/data/site")
	awaitSite(t, http.StatusOK, "precious")
	p.putNotesToSleep()
	return p
}

func (p composeProject) putNotesToSleep() {
	p.t.Helper()
	sleptAt := time.Now()
	for _, service := range []string{"notes", "db"} {
		eventually(p.t, service+" sleeps", func() error {
			if out := runEdgeCommand(p.t, "sleep "+service); containerState(p.t, p.containerOf(service)) == "running" {
				return errors.New(out)
			}
			return nil
		})
	}
	eventually(p.t, "the marker is the newest container, and the volumes are from an earlier second", func() error {
		newest := docker(p.t, "ps", "--latest", "--format", "{{.Names}}")
		if newest != "slimfaas-prune-marker-default" || time.Now().Unix() == sleptAt.Unix() {
			return fmt.Errorf("the newest is %s", newest)
		}
		return nil
	})
}

func (p composeProject) expectRestored() {
	p.t.Helper()
	if got := visitOnce(p.t.Context(), siteURL); got.status != http.StatusOK || got.body != "precious" {
		p.t.Fatalf("the first visit got %d %s, want the old data: %s", got.status, got.body, runEdgeCommand(p.t, "doctor"))
	}
	if !isCompose1(p.t) { // it does not record the migration's depends_on
		p.awaitState("db", "running")
	}
	awaitOutput(p.t, "doctor", "notes was created again after a prune", true)
}

// expectGone waits until the agent has dealt with a prune, which it shows by creating the bystander again.
func (p composeProject) expectGone() {
	p.t.Helper()
	eventually(p.t, "the bystander wakes", helloCheck(p.t, "bystander"))
	if got := p.containerOf("notes"); got != "" {
		p.t.Errorf("the container %s exists, want it to stay removed", got)
	}
}

func TestSleepingSiteSurvivesAPrune(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessOwnEngine(t)
	startOnProxyNetwork(t)
	p := startSleepingNotes(t)
	describe := func() string {
		return docker(t, "inspect", "-f", "{{.Config.Image}} {{.Config.Hostname}} {{.HostConfig.RestartPolicy}} {{.Mounts}}",
			p.containerOf("db")) + docker(t, "network", "inspect", "-f", "{{.IPAM.Config}} {{.Labels}}", "notes_default")
	}
	want := describe()
	for _, client := range dockerClients(t) {
		for _, subject := range []string{"system", "container"} {
			runCommand(t, "", client, subject, "prune", "-f")
			p.expectRestored()
			if got := describe(); got != want {
				t.Errorf("db after %s prune = %s, want %s", subject, got, want)
			}
			p.putNotesToSleep()
		}
	}
	id := docker(t, "inspect", "-f", "{{.Id}}", p.containerOf("notes"))
	p.compose("up", "-d")
	if got := docker(t, "inspect", "-f", "{{.Id}}", p.containerOf("notes")); got != id {
		t.Errorf("container after up -d = %s, want %s to be kept", got, id)
	}
	docker(t, "stop", proxyContainer)
	if left := docker(t, "ps", "-aq", "--filter", "label=slimfaas.io/prune-marker"); left != "" {
		t.Errorf("markers after a stop of SlimFaas = %s, want none", left)
	}
}

func TestPruneRestoresNothingInDoubt(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	skipUnlessOwnEngine(t)
	startOnProxyNetwork(t)
	// The oldest container is created again first, and this newest one last.
	addBystander := func(p composeProject) {
		startContainer(p.t, "bystander", "--network", "proxy", "-l", "SlimFaas/Function=true", demoImage)
		eventually(p.t, "the bystander responds", helloCheck(p.t, "bystander"))
		putToSleep(p.t, "bystander", "bystander")
		p.putNotesToSleep()
	}
	// A prune with -a removes the images of the other tests too.
	archive := filepath.Join(t.TempDir(), "images.tar")
	images := strings.Fields(docker(t, "images", "--format", "{{.Repository}}:{{.Tag}}", "slimfaas/*"))
	docker(t, append([]string{"save", "-o", archive}, images...)...)
	t.Cleanup(func() { docker(t, "load", "-i", archive) })
	startContainer(t, "holder", "--network", "proxy", demoImage) // of the bystander's image
	for version, client := range dockerClients(t) {
		prune := func(t *testing.T, flags ...string) {
			runCommand(t, "", client, append([]string{"system", "prune", "-f"}, flags...)...)
		}
		for name, run := range map[string]func(composeProject){
			"with --volumes": func(p composeProject) {
				prune(p.t, "--volumes")
				p.expectGone()
				awaitOutput(p.t, "doctor", "because its volume at /data is gone", true)
			},
			"with -a": func(p composeProject) {
				prune(p.t, "-a")
				p.expectGone()
				awaitOutput(p.t, "doctor", "because its image is gone", true)
			},
			"with until= that includes the marker": func(p composeProject) {
				prune(p.t, "--filter", "until=1ms")
				p.expectRestored()
			},
			"with until= that spares the marker": func(p composeProject) {
				createdAt := docker(p.t, "inspect", "-f", "{{.Created}}", p.containerOf("notes"))
				runCommand(p.t, "", client, "container", "prune", "-f", "--filter", "until="+createdAt)
				prune(p.t)
				p.expectGone()
				awaitOutput(p.t, "doctor", "whose filter spared its marker", true)
			},
			"after a down": func(p composeProject) {
				p.compose("down")
				prune(p.t)
				p.expectGone()
			},
			"during a down": func(p composeProject) {
				awaitSite(p.t, http.StatusOK, "precious")
				var down sync.WaitGroup
				down.Go(func() {
					argv := append(strings.Fields(os.Getenv("COMPOSE")), "down")
					command := exec.CommandContext(p.t.Context(), argv[0], argv[1:]...)
					command.Dir = p.dir
					_ = command.Run() // it may fail if the prune is faster
				})
				eventually(p.t, "the site has stopped", func() error {
					if containerState(p.t, "notes.notes.1") == "running" {
						return errors.New("it runs")
					}
					return nil
				})
				prune(p.t)
				down.Wait()
				p.expectGone()
			},
		} {
			t.Run(version+" "+name, func(t *testing.T) {
				p := startSleepingNotes(t)
				addBystander(p)
				run(p)
			})
		}
	}
}
