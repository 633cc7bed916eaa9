//go:build compose

package allinone

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// homeOperation is something that a server's owner does, mostly to one project.
type homeOperation struct {
	name string
	run  func(*homeServer, *site)
}

var homeOperations = []homeOperation{
	{"up", (*homeServer).up},
	{"down", (*homeServer).down},
	{"down and up", func(h *homeServer, s *site) {
		h.down(s)
		h.up(s)
	}},
	{"restart", func(h *homeServer, s *site) { h.compose(s.name, "restart") }},
	{"image update", func(h *homeServer, s *site) {
		h.buildNextVersion(s)
		h.up(s)
	}},
	{"sleep", func(h *homeServer, s *site) {
		h.awaitSleep(s)
		_, _, err := h.visit(s, "")
		h.must(err)
	}},
	{"prune", func(h *homeServer, s *site) {
		h.awaitSleep(s)
		runDocumentedCommands(h.t, h.dir, "yes | "+readDocsBlock(h.t, composePage, "## Prune safely", "sh"))
	}},
	{"engine restart", func(h *homeServer, _ *site) { restartEngine(h.t, func() {}) }},
	{"server restart", func(h *homeServer, _ *site) { h.compose("server", "restart") }},
	{"server down and up", func(h *homeServer, _ *site) {
		h.compose("server", "down")
		// The shared network is now unused, unless an application is awake.
		runDocumentedCommands(h.t, h.dir, "yes | "+readDocsBlock(h.t, composePage, "## Prune safely", "sh"))
		h.compose("server", "up", "-d")
	}},
}

// recreateStuckContainers does what the agent advises if the engine shut down in the middle of a container's start.
// Docker 20.10 can then refuse every further start of that container, whoever asks.
func (h *homeServer) recreateStuckContainers(s *site) {
	const format = `{{index .Config.Labels "com.docker.compose.service"}} {{.State.Error}}`
	ids := docker(h.t, "ps", "-aq", "--no-trunc", "-f", "exited=128", "-f", "label=com.docker.compose.project="+s.name)
	for id := range strings.FieldsSeq(ids) {
		service, failure, _ := strings.Cut(docker(h.t, "inspect", "-f", format, id), " ")
		if strings.Contains(failure, "task "+id+": already exists") {
			advice := "up -d --force-recreate " + service
			h.expectOutput("explain "+service+"."+s.name, advice)
			h.t.Logf("the engine cannot start %s of %s any more; following the advice: %s", service, s.name, advice)
			h.compose(s.name, strings.Fields(advice)...)
		}
	}
}

// Each round has every operation once, in an order that SEED chooses. Calls are pending during each operation.
func TestHomeServerOperations(t *testing.T) {
	h := newHomeServer(t, "wiki", "photos", "blog")
	h.importTraefik()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("SEED"), "1"), 10, 64)
	h.must(err)
	random := rand.New(rand.NewPCG(seed, 0))
	rounds := 1
	if os.Getenv("SLIMFAAS_FULL") != "" {
		rounds = 10
	}
	h.compose("server", "up", "-d")
	for _, s := range h.sites {
		h.up(s)
	}
	h.verify()
	for round := range rounds {
		for _, i := range random.Perm(len(homeOperations)) {
			startedAt := time.Now()
			operation := homeOperations[i]
			target := h.sites[random.IntN(len(h.sites))]
			if !target.isUp && operation.name != "up" {
				h.up(target)
				h.verify()
			}
			if round%2 == 1 {
				h.awaitSleep(target)
			}
			for _, s := range h.sites {
				if s.isUp {
					h.enqueue(s, "app."+s.name, random.IntN(4))
				}
			}
			operation.run(h, target)
			t.Logf("round %d: %s (%s) took %.1f s", round, operation.name, target.name, time.Since(startedAt).Seconds())
			h.verify()
		}
	}
	for _, s := range h.sites {
		h.up(s)
	}
	h.verify()
	h.expectName("app", h.sites[0])
	t.Logf("figure home server: %d operations with seed %d, %d notes", rounds*len(homeOperations), seed, h.noteCount)
}

// The same Caddy also serves as a socket proxy that allows only the guide's routes.
func TestHomeServerWithCaddyAndSocketProxy(t *testing.T) {
	testkit.SkipIfShort(t)
	h := newHomeServer(t, "wiki", "photos")
	h.importPrograms("caddy:2", `CMD ["caddy", "run", "--config", "/etc/caddy/Caddyfile"]`, "caddy")
	service := strings.TrimPrefix(readDocsBlock(t, homeServerPage, "## Or use Caddy", "yaml"), "services:\n")
	h.edit("server/compose.yaml", `(?s)  reverse-proxy:.*external: true}\n`, service)
	h.edit("server/compose.yaml", `- .*:/var/run/docker.sock`, "")
	h.edit("server/compose.yaml", `"./Caddyfile`, `"`+engineSocket()+`:/docker.sock", $0`)
	h.edit("server/compose.yaml", `environment:`, "$0\n      DOCKER_HOST: tcp://reverse-proxy:2375")
	page, err := os.ReadFile("../../../docs/operations/docker.md")
	h.must(err)
	var routes []string
	for _, match := range regexp.MustCompile("`([A-Z]+) (/[^`]+)`").FindAllStringSubmatch(string(page), -1) {
		routes = append(routes, match[1]+"(/v[0-9.]+)?"+regexp.MustCompile(`{\w+}`).ReplaceAllString(match[2], "[^/]+"))
	}
	h.write("server/Caddyfile", readDocsBlock(t, homeServerPage, "## Or use Caddy", "caddyfile")+`
:2375 {
	log
	@denied not expression "({method} + {path}).matches('^(`+strings.Join(routes, "|")+`)$')"
	respond @denied 418
	reverse_proxy unix//docker.sock
}
`)
	h.edit("server/Caddyfile", `\w+\.example\.com`, "http://$0") // no CA is reachable
	h.compose("server", "up", "-d")
	for _, s := range h.sites {
		h.up(s)
	}
	h.verify()
	h.awaitSleep(h.sites[1])
	h.verify()
	h.expectOutput("doctor --ignore disk-filling,wake-loop", "No problems found")
	log := h.compose("server", "logs", "reverse-proxy")
	if denied := regexp.MustCompile(`.*"status":418.*`).FindString(log); denied != "" {
		t.Errorf("the guide does not list this route: %s", denied)
	}
}

// addLoginFile gives Traefik the user ada, whose password is "secret".
func (h *homeServer) addLoginFile() {
	h.write("server/users", "ada:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n")
	h.edit("server/compose.yaml", `"./routes.yaml`, `"./users:/users:ro", $0`)
}

// get returns the header and body of the reverse proxy's response, or "" if there is none. options are those of curl.
func (h *homeServer) get(host, path string, options ...string) string {
	args := []string{"-si", "--path-as-is", "-H", "Host: " + host, "http://127.0.0.1" + path}
	out, _ := exec.CommandContext(h.t.Context(), "curl", append(args, options...)...).Output()
	return string(out)
}

// useTraefikLabels routes the sites by their own labels, each behind a login. Their health checks make Traefik take
// them for unhealthy while they sleep.
func (h *homeServer) useTraefikLabels() {
	blocks := docpage.Blocks(h.t, "../../../"+homeServerPage, "## Keep an application's own Traefik labels", "yaml other")
	flags, socket, _ := strings.Cut(strings.TrimPrefix(blocks[0], "    command:\n"), "    volumes: [")
	socket = strings.Replace(strings.Trim(socket, "]\n"), "/var/run/docker.sock:", engineSocket()+":", 1)
	h.edit("server/compose.yaml", `    command:\n`, "${0}"+flags)
	h.edit("server/compose.yaml", `"./routes.yaml`, socket+", $0")
	h.edit("server/routes.yaml", `  routers:\n.*\n`, "")
	h.addLoginFile()
	for _, s := range h.sites {
		labels := strings.ReplaceAll(strings.TrimSuffix(blocks[1], "\n"), "wiki", s.name)
		h.edit(s.name+"/compose.yaml", `(networks: \[default, proxy\]\n)    labels:`,
			"${1}    healthcheck: {test: [CMD, notes, check], interval: 1s}\n"+labels)
	}
}

func TestExplainNamesTheMonitorThatKeepsASiteAwake(t *testing.T) {
	testkit.SkipIfShort(t) // it waits for several sleeps behind a real Traefik
	h := newHomeServer(t, "wiki", "photos")
	wiki := h.sites[0]
	h.importTraefik()
	h.useTraefikLabels()
	h.compose("server", "up", "-d")
	for _, s := range h.sites {
		h.up(s)
	}
	visit := func(userAgent string) string {
		return h.get("wiki.example.com", "/?token=s3cret", "-u", "ada:secret", "-A", userAgent)
	}
	expectResponse := func(who, got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Fatalf("%s got %q, want %q", who, got, want)
		}
	}
	h.expectOutput("ls", "app.photos")
	h.awaitSleep(wiki)
	h.awaitSleep(h.sites[1])
	h.expectOutput("ls app", "Asleep")
	expectResponse("a visitor without a login", h.get("wiki.example.com", "/"), "401 Unauthorized")
	expectResponse("a phone", visit("DAVx5/4.4"), "Site: wiki")

	const monitor = "Uptime-Kuma/2.0"
	var lastMonitorResponse atomic.Value
	ctx, stopMonitor := context.WithCancel(t.Context())
	var monitoring sync.WaitGroup
	defer monitoring.Wait()
	defer stopMonitor()
	monitoring.Go(func() {
		for notify.Sleep(ctx, time.Second) {
			lastMonitorResponse.Store(visit(monitor))
		}
	})
	gateway := docker(t, "network", "inspect", "-f", "{{(index .IPAM.Config 0).Gateway}}", "proxy")
	request := `ago: GET / from ` + regexp.QuoteMeta(gateway) + `, user agent `
	// The idle timeout is 4 s, so only the monitor can keep the phone's wake going for 10 s.
	keptAwake := regexp.MustCompile(`(?s)is awake.*Last wake: +(\d+m)?\d\ds ` + request + `"DAVx5/4.4".*Last call: +\w+ ` +
		request + `"([\w-]+)/.* user agent in (SlimFaas/\w+); it then gets 503`)
	var advice []string
	eventually(t, "explain names the phone and the monitor", func() error {
		output := docker(t, "exec", "slimfaas", "slimfaas", "explain", "app.wiki")
		if advice = keptAwake.FindStringSubmatch(output); advice == nil || strings.Contains(output, "s3cret") {
			return errors.New(output)
		}
		return nil
	})
	h.expectOutput("explain db.wiki", "ago: app")

	h.edit("wiki/compose.yaml", `      SlimFaas/Host`, "      "+advice[3]+": "+advice[2]+"\n$0")
	h.up(wiki)
	h.awaitSleep(wiki)
	lastMonitorResponse.Store("")
	eventually(t, "the monitor is told that the site sleeps", func() error {
		if response := lastMonitorResponse.Load().(string); !strings.Contains(response, "urn:slimfaas:asleep") {
			return errors.New(response)
		}
		return nil
	})
	if report, err := h.awaitOutput("doctor --ignore disk-filling", "No problems found"); err != nil ||
		strings.Contains(report, "note:") {
		t.Errorf("doctor = %v with\n%s\nwant neither a problem nor a note", err, report)
	}
	expectResponse("a phone", visit("DAVx5/4.4"), "Site: wiki")
	log := h.compose("server", "logs", "slimfaas")
	if !regexp.MustCompile(`waking.*cause\W+Request`).MatchString(log) || strings.Contains(log, "DAVx5") {
		t.Errorf("the log has no wake by a request, or names its caller:\n%s", log)
	}

	h.compose("wiki", "stop")
	h.expectOutput("ls app", "Stopped")
	h.expectOutput("explain app.wiki", "docker compose start")
	h.compose("wiki", "start")
	eventually(t, "the site is back", func() error {
		if response := visit("DAVx5/4.4"); !strings.Contains(response, "Site: wiki") {
			return errors.New(response)
		}
		return nil
	})
}

func TestLoginOfOneApplicationHasNoWayAround(t *testing.T) {
	testkit.SkipIfShort(t)
	h := newHomeServer(t, "wiki", "photos")
	h.importTraefik()
	const heading = "### With an older Traefik"
	routers, login, _ := strings.Cut(readDocsBlock(t, homeServerPage, heading, "yaml other"), "  middlewares:\n")
	h.edit("server/routes.yaml", `(?s)^.*?  services:\n`, routers+"  services:\n")
	h.edit("server/routes.yaml", `  middlewares:\n`, "$0"+login+"\n")
	h.addLoginFile()
	h.edit("wiki/compose.yaml", `wiki.example.com`, "$0,old.example.com")
	h.compose("server", "up", "-d")
	for _, s := range h.sites {
		h.up(s)
	}
	for site, options := range map[string][]string{"wiki": {"-u", "ada:secret"}, "photos": nil} {
		eventually(t, site+" responds", func() error {
			if response := h.get(site+".example.com", "/", options...); !strings.Contains(response, "Site: "+site) {
				return errors.New(response)
			}
			return nil
		})
	}
	for _, host := range []string{
		"wiki.example.com", "WIKI.example.com", "wiki.example.com.", "wiki.example.com:80", "old.example.com",
		"photos.example.com", "app.example.com", "app.localhost", "slimfaas",
	} {
		for _, path := range []string{"/", "/function/app/", "/../function/app.wiki/"} {
			response := h.get(host, path, "-H", "X-Forwarded-Host: wiki.example.com", "-H", "Forwarded: host=wiki.example.com")
			if response == "" || strings.Contains(response, "Site: wiki") {
				t.Errorf("%s%s without a login: %q", host, path, response)
			}
		}
	}
}

func TestShortNameChangesHands(t *testing.T) {
	testkit.SkipIfShort(t)
	h := newHomeServer(t, "old", "wiki", "photos")
	old, wiki, photos := h.sites[0], h.sites[1], h.sites[2]
	h.compose("server", "up", "-d", "slimfaas")
	h.up(old)
	h.expectName("app", old)
	h.down(old)
	h.up(wiki)
	h.expectName("app", wiki) // nothing was stored
	h.expectOutput("names release app", "wiki still has a container")
	h.expectOutput("names release ap", "nothing to release")

	h.enqueue(wiki, "app", 600)
	_, _, err := h.post(dashboardURL+"/async-function/app/reject", http.Header{})
	h.must(err)
	h.expectOutput("dead-letters ls app", "/reject")
	h.down(wiki)
	h.up(photos)
	h.expectName("app.photos", photos)
	h.expectOutput("call app /", "not found")
	refusal, _ := h.awaitOutput("names release app", "unfinished calls")
	for _, advice := range regexp.MustCompile("`\\S+ ([^`]+)`").FindAllStringSubmatch(refusal, -1) {
		h.expectOutput(advice[1], "1 ")
	}
	h.expectOutput("names release app --to photos", "now belongs to the project photos")
	h.up(wiki)
	h.compose("server", "restart", "slimfaas")
	for function, s := range map[string]*site{"app": photos, "app.photos": photos, "app.wiki": wiki} {
		h.expectName(function, s)
	}
}

func TestPrunedFunctionIsMentioned(t *testing.T) {
	testkit.SkipIfShort(t)
	h := newHomeServer(t, "wiki")
	wiki := h.sites[0]
	h.compose("server", "up", "-d", "slimfaas")
	h.up(wiki)
	h.expectName("app", wiki)
	h.awaitSleep(wiki)
	docker(t, "system", "prune", "-f", "--filter", "label!=slimfaas.io/prune-marker") // SlimFaas cannot undo this one
	const note = "app was removed while it was asleep"
	h.expectOutput("explain app.wiki", note)
	h.compose("server", "restart", "slimfaas")
	const doctor = "doctor --ignore unresolved-proxy,disk-filling"
	output, err := h.awaitOutput(doctor, "No problems found")
	h.must(err)
	advice := regexp.MustCompile(note + "(?s:.*?)run `([^`]+)`").FindStringSubmatch(output)
	if advice == nil {
		t.Fatalf("doctor does not mention the function:\n%s", output)
	}
	runDocumentedCommands(t, "/", advice[1])
	h.expectName("app", wiki)
	if output, _ := h.awaitOutput(doctor, "functions"); strings.Contains(output, "was removed") {
		t.Errorf("doctor mentions a function that is back:\n%s", output)
	}
}
