//go:build compose

package allinone

import (
	"bufio"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

// deployedFile has a database, a migration, an application, and an nginx in front of it. Each project replaces the @ in
// their names with its number.
const deployedFile = hostProgramsHeader + `  db@:
    <<: *private
    labels: *fn
    user: "0"
    entrypoint: [redis-server, --protected-mode, "no", --appendonly, "yes", --dir, /data]
    volumes: ["/bin:/bin:ro", "/usr:/usr:ro", "/lib:/lib:ro", "/lib64:/lib64:ro", /data]
    healthcheck: {test: [CMD, redis-cli, -e, ping], interval: 2s, retries: 60}
    networks: {default: {aliases: [db]}}{dbFields}{worker}
  migrate:
    <<: *private
    entrypoint: [sh, -c, "{migration}"]
    depends_on: {db@: {condition: service_healthy}}
  app@:
    <<: *shared
    image: deployed/app
    labels: {<<: *fn{appLabel}}
    command: [/notes]{appFields}
    environment: {VERSION: "{version}"}
    depends_on: {migrate: {condition: service_completed_successfully}}
  site@:
    <<: *shared
    image: deployed/app
    labels: {<<: *fn{siteLabel}}
    entrypoint: [/usr/sbin/nginx, -e, stderr, -c, {nginxFile}]
    environment: {VERSION: "{version}"}
    depends_on: [app@]
`

// inlineLogin completes deployedFile, and replaces the image's configuration.
const inlineLogin = `    configs: [{source: login, target: /nginx.conf}]
configs:
  login: {content: %q}
`

// nginxConfiguration takes the directives of the only location.
const nginxConfiguration = `daemon off; master_process off; pid /dev/shm/pid; error_log stderr; events {}
http {
  access_log off; client_body_temp_path /dev/shm; proxy_temp_path /dev/shm;
  fastcgi_temp_path /dev/shm; uwsgi_temp_path /dev/shm; scgi_temp_path /dev/shm;
  server { listen 8080; location / { %s } }
}`

// pastShortWait is long enough for a request to start a new container that nothing holds.
const pastShortWait = 12 * time.Second

// release is one deployment of a deployedProject.
type release struct {
	version, migrationSeconds int
	isAsleep, migrationFails  bool
	migratesInHook            bool // in a pre_start hook of the application
	postStartSeconds          int  // of the database
	hasWorker                 bool // which takes 30 s to stop
	interruptAtLine           int  // if positive, a first `up` gets Ctrl-C at this line of its output
}

type deployedProject struct {
	composeProject
	number     string
	isCompose1 bool
}

func buildDeployedImage(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/usr/sbin/nginx"); err != nil {
		skipUnlessCI(t, "nginx is not installed")
	}
	source := composeProject{t, t.TempDir()}
	runCommand(t, "", "go", "build", "-o", source.dir+"/notes", "./testdata/notes")
	source.writeFile("nginx.conf", fmt.Sprintf(nginxConfiguration, `return 200 "the private page";`))
	source.writeFile("users", "me:{PLAIN}secret\n")
	source.writeFile("Dockerfile", "FROM "+demoImage+"\nCOPY --chown=65532 notes nginx.conf users /\nENTRYPOINT []\n")
	docker(t, "build", "-q", "-t", "deployed/app", source.dir)
	t.Cleanup(func() { docker(t, "rmi", "deployed/app") })
}

// up writes the release's file, and runs `up -d`.
func (p deployedProject) up(r release) (output string, err error) {
	login := fmt.Sprintf(nginxConfiguration,
		"auth_basic private; auth_basic_user_file /users; proxy_pass http://app"+p.number+":8080;")
	file := deployedFile + fmt.Sprintf(inlineLogin, login)
	nginxFile, appLabel, siteLabel := "/nginx.conf", "", ""
	if p.isCompose1 { // it has no inline configs, and does not record depends_on
		p.writeFile("login.conf", login)
		file = deployedFile
		nginxFile = "/project/login.conf"
		appLabel = ", SlimFaas/DependsOn: db" + p.number
		siteLabel = ", SlimFaas/DependsOn: app" + p.number
		if err := os.Chmod(p.dir+"/login.conf", 0o644); err != nil {
			p.t.Fatal(err)
		}
	}
	migration := fmt.Sprintf("sleep %d && %t && redis-cli -e -h db sadd notes schema-%d",
		r.migrationSeconds, !r.migrationFails, r.version)
	var appFields, dbFields, worker string
	if r.migratesInHook {
		appFields = fmt.Sprintf("\n    pre_start: [{command: [sh, -c, %q]}]", migration)
		migration = "true"
	}
	if r.postStartSeconds > 0 {
		dbFields = fmt.Sprintf("\n    post_start: [{command: sleep %d}]", r.postStartSeconds)
	}
	if r.hasWorker {
		worker = "\n  worker: {<<: *private, entrypoint: sleep 9999, stop_grace_period: 30s}"
	}
	p.write(strings.NewReplacer(
		"@", p.number,
		"{version}", strconv.Itoa(r.version),
		"{migration}", migration,
		"{appFields}", appFields,
		"{dbFields}", dbFields,
		"{worker}", worker,
		"{nginxFile}", nginxFile,
		"{appLabel}", appLabel,
		"{siteLabel}", siteLabel,
	).Replace(file))
	if r.interruptAtLine > 0 {
		p.interruptUp(r.interruptAtLine)
		time.Sleep(pastShortWait)
	}
	command := exec.CommandContext(p.t.Context(), "sh", "-c", "timeout 180 $COMPOSE up -d --remove-orphans")
	command.Dir = p.dir
	out, err := command.CombinedOutput()
	return string(out), err
}

// interruptUp runs `up -d`, and presses Ctrl-C after some lines of its output.
func (p deployedProject) interruptUp(lineCount int) {
	command := exec.CommandContext(p.t.Context(), "sh", "-c", "exec timeout --foreground 180 $COMPOSE up -d 2>&1")
	command.Dir = p.dir
	output, err := command.StdoutPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		p.t.Fatal(err)
	}
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if lineCount--; lineCount == 0 {
			p.t.Logf("Ctrl-C after %q", lines.Text())
			command.Process.Signal(os.Interrupt)
		}
	}
	p.t.Logf("the interrupted up returned %v", command.Wait())
}

func (p deployedProject) urls() (anonymous, loggedIn, app string) {
	anonymous = publicURL + "/function/site" + p.number + "/"
	return anonymous, strings.Replace(anonymous, "//", "//me:secret@", 1), publicURL + "/function/app" + p.number + "/"
}

func (p deployedProject) awaitVersion(version int) {
	_, loggedIn, _ := p.urls()
	eventually(p.t, fmt.Sprint("the site serves version ", version), func() error {
		if got := visitOnce(p.t.Context(), loggedIn); got.version != strconv.Itoa(version) {
			return fmt.Errorf("%+v: %s", got, runEdgeCommand(p.t, "explain site"+p.number))
		}
		return nil
	})
}

// deploy deploys a release under requests, and checks every response.
func (p deployedProject) deploy(r release) {
	t := p.t
	if r.isAsleep {
		p.putToSleep("site"+p.number, "app"+p.number, "db"+p.number)
	}
	anonymous, loggedIn, app := p.urls()
	started := make(chan *visitor, 1)
	firstRequestDelay := time.Duration(r.version%5) * 500 * time.Millisecond // it meets Compose at different steps
	time.AfterFunc(firstRequestDelay, func() { started <- startVisitor(t, anonymous, loggedIn, app) })
	output, err := p.up(r)
	traffic := <-started
	hasBlamedMigration := strings.Contains(output, "didn't complete successfully") ||
		strings.Contains(output, "exited with code 1")
	if (err != nil) != r.migrationFails || hasBlamedMigration != r.migrationFails {
		t.Errorf("%+v: up returned %v, want it to fail only with the migration:\n%s", r, err, output)
	}
	var visits []visit
	if r.migrationFails && !p.isCompose1 { // Compose 1 leaves the old version in place
		awaitOutput(t, "explain app"+p.number, "docker compose up -d app"+p.number, true)
		awaitOutput(t, "doctor", "docker compose up -d app"+p.number, true)
		time.Sleep(pastShortWait)
		if running := p.runningServices(); !slices.Equal(running, []string{"db" + p.number}) {
			t.Errorf("%+v: %q run, want only the database", r, running)
		}
		visits = traffic.abandon()
	} else {
		if !r.migrationFails {
			p.awaitVersion(r.version)
		}
		visits = append(traffic.finish(), visitOnce(t.Context(), anonymous))
	}
	countByStatus := map[int]int{}
	for _, v := range visits {
		countByStatus[v.status]++
		switch {
		case v.status == http.StatusNotFound, strings.Contains(v.body, "shares no network"):
			t.Errorf("%+v: a request got %d %s, want it to wait for the new container", r, v.status, v.body)
		case v.status == http.StatusServiceUnavailable && countByStatus[v.status] == 1:
			t.Logf("%+v: %s", r, v.body)
		case v.status != http.StatusOK:
		case v.url == anonymous:
			t.Errorf("%+v: a request without the login got %q, want 401", r, v.body)
		case !slices.Contains(strings.Fields(v.body), "schema-"+v.version) && !t.Failed():
			t.Errorf("%+v: version %q served a request on %q, want its own schema", r, v.version, v.body)
		}
	}
	t.Logf("%+v: responses by status: %v", r, countByStatus)
	if t.Failed() {
		const timeline = "{{.Name}} created {{.Created}}, started {{.State.StartedAt}}, exited {{.State.FinishedAt}}"
		t.Fatal(runCommand(t, p.dir, "sh", "-c", "docker inspect -f '"+timeline+"' $($COMPOSE ps -aq)"))
	}
}

func TestWakeNeverOvertakesDeployment(t *testing.T) {
	skipUnlessOwnEngine(t)
	projects, deployments := 3, 3
	if os.Getenv("SLIMFAAS_FULL") != "" {
		projects = 5
		deployments = 30
	}
	histories := make([][]release, projects)
	for number := range histories {
		histories[number] = []release{{}}
		for i := number; i < deployments; i += projects {
			histories[number] = append(histories[number], release{
				version:          i + 1,
				migrationSeconds: 3 + (10+13*i)%18,
				isAsleep:         i%2 == 1,
				migrationFails:   i%7 == 2 || i%7 == 5,
			})
		}
	}
	if hasPreStartHooks(t) {
		interrupted := release{
			version:         1,
			migratesInHook:  true,
			interruptAtLine: 6, // the containers have been replaced, and the hook has not run
		}
		histories = append(histories, []release{{migratesInHook: true}, interrupted})
	}
	deploySideBySide(t, histories)
}

func TestWakeNeverOvertakesSlowOrInterruptedDeployment(t *testing.T) {
	skipUnlessOwnEngine(t)
	skipUnlessFull(t)
	if !hasPreStartHooks(t) {
		t.Skip("it needs Compose 5.3 or later")
	}
	inHook := func(r release) release {
		r.migratesInHook = true
		return r
	}
	deploySideBySide(t, [][]release{
		{
			{},
			inHook(release{version: 1, migrationSeconds: 25}),
			inHook(release{version: 2, migrationFails: true}),
			inHook(release{version: 3}),
		},
		{{hasWorker: true}, {version: 1}, {version: 2, postStartSeconds: 20}},
		interruptedHistory(false),
		interruptedHistory(true),
	})
}

// hasPreStartHooks asks Compose, because some builds do not know their version.
func hasPreStartHooks(t *testing.T) bool {
	command := exec.CommandContext(t.Context(), "sh", "-c", "$COMPOSE -p probe -f - config")
	command.Stdin = strings.NewReader("services: {app: {image: app, pre_start: [{command: migrate}]}}")
	return command.Run() == nil
}

// interruptedHistory returns a first release, and further ones with Ctrl-C at seeded moments. These are spread over the
// lines that Compose prints.
func interruptedHistory(migratesInHook bool) []release {
	const count, outputLines = 5, 15
	random := rand.New(rand.NewPCG(1, count))
	history := []release{{migratesInHook: migratesInHook}}
	for i := range count {
		history = append(history, release{
			version:          i + 1,
			migrationSeconds: 1,
			migratesInHook:   migratesInHook,
			interruptAtLine:  1 + (i*outputLines+random.IntN(outputLines))/count,
		})
	}
	return history
}

// deploySideBySide gives each history of releases its own project, because a deployment mostly waits.
func deploySideBySide(t *testing.T, histories [][]release) {
	buildDeployedImage(t)
	startOnProxyNetwork(t)
	var wg sync.WaitGroup
	for number, history := range histories {
		wg.Go(func() {
			t.Run(fmt.Sprint("project ", number), func(t *testing.T) {
				p := deployedProject{newProject(t, fmt.Sprint("deployed", number)), strconv.Itoa(number), isCompose1(t)}
				t.Cleanup(func() {
					if t.Failed() {
						t.Log(runCommand(t, p.dir, "sh", "-c", "$COMPOSE logs --no-color --tail 5"))
					}
				})
				if output, err := p.up(history[0]); err != nil {
					t.Fatalf("the first up: %v\n%s", err, output)
				}
				p.awaitVersion(0)
				for _, r := range history[1:] {
					p.deploy(r)
				}
			})
		})
	}
	wg.Wait()
}

func TestCallsWaitWhileAContainerIsReplaced(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t)
	p := startProject(t, "shop", projectHeader+`  shop: {<<: *demo, labels: {SlimFaas/Function: "true"}}`)
	eventually(t, "shop responds", helloCheck(t, "shop"))
	p.compose("down")
	awaitOutput(t, "explain shop", "calls wait up to 30 s", true)
	v := startVisitor(t, publicURL+"/function/shop/hello/x")
	status, body, header := sendRequest(t, http.MethodPost, "/async-function/shop/hello/later")
	if status != http.StatusAccepted {
		t.Fatalf("an async call got %d %s, want 202", status, body)
	}
	p.compose("up", "-d")
	expectCallSucceeded(t, header.Get("SlimFaas-Element-Id"))
	for _, got := range v.finish() {
		if got.status != http.StatusOK {
			t.Errorf("a visitor got %d %s, want 200", got.status, got.body)
		}
	}
}
