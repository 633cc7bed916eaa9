package laptop

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// respondsWith returns the command of a function that responds to every request with status.
func respondsWith(status int) string {
	return fmt.Sprintf(`'cat who; exec node -e "require(''http'').createServer((_, r) => r.writeHead(%d).end()).listen($PORT)"'`, status)
}

// neverResponds is the command of a function that hangs in every request.
const neverResponds = `'cat who; exec node -e "require(''http'').createServer(() => {}).listen($PORT)"'`

// asksToRetryLater is the command of a function that is too busy for every request.
const asksToRetryLater = `'cat who; exec node -e "require(''http'').createServer((_, r) => r.writeHead(503, [''Retry-After'', 600]).end()).listen($PORT)"'`

// withParts returns checkoutManifest with further functions, processes and jobs.
func withParts(functions, processes, jobs string) string {
	return strings.NewReplacer("processes:\n", functions+"processes:\n"+processes, "jobs:\n", "jobs:\n"+jobs).
		Replace(checkoutManifest)
}

// problemManifest has a function, a process or a job for each problem that shows within seconds.
func problemManifest() string {
	cron, since := harness.ScheduleDueNow()
	dueNow := fmt.Sprintf("SlimFaas/Schedules: [{Schedule: '%s', Since: '%s'", cron, since)
	return withParts(`  crash: {command: 'cat who; exit 3'}
  failed: {command: 'cat who; exit 3'}
  broken: {command: 'cat who; exec slimfaas files .', annotations: {SlimFaas/Configuration: '{'}}
  slow: {command: 'cat who; exec sleep 1000'}
  late: {command: 'cat who; exec sleep 1000', health: {startupTimeoutSeconds: 2}}
  cron: {command: 'cat who; exec slimfaas files .', annotations: {`+dueNow+`, Path: /missing}]}}
  busy:
    command: `+respondsWith(503)+`
    health: {tcp: true}
    annotations: {SlimFaas/Configuration: {DefaultAsync: {HttpTimeout: 2, TimeoutRetries: [1, 1, 1, 1, 600, 600, 600, 600]}}}
  full:
    command: `+asksToRetryLater+`
    health: {tcp: true}
    annotations: {SlimFaas/Configuration: {DefaultAsync: {HttpTimeout: 2}}}
  hang:
    command: `+neverResponds+`
    health: {tcp: true}
    annotations: {SlimFaas/NumberParallelRequest: 1}
`, "  styles: {command: 'cat who; exit 3'}\n",
		"  nightly: {command: 'cat who; false', backoffLimit: 0, annotations: {"+dueNow+"}]}}\n")
}

// suggestionPattern captures the verb, the name, its suffix and the run ID or flags of a command about the tests'
// manifests.
var suggestionPattern = regexp.MustCompile(`slimfaas ([a-z-]+(?: ls| rm| purge| redrive)?) ((?:job/)?` +
	`(?:api|billing|crash|failed|broken|slow|late|cron|busy|full|hang|styles|nightly|reset-db|mail|holder|waiter|drainer))` +
	`(\.slimfaas|-2)?( [0-9a-f-]{36}|(?: --[a-z]+)*)`)

// cleanupPattern matches the commands that delete what a function has left.
var cleanupPattern = regexp.MustCompile(`^(calls rm|dead-letters purge) |--cancel`)

// adviceTest has two checkouts of one manifest, by the suffix of their names in commands.
type adviceTest struct {
	*testing.T
	bySuffix map[string]*checkout
}

// startCheckouts starts two checkouts of a manifest, in which WHO stands for the name of each.
func startCheckouts(t *testing.T, m Machine, manifest string) (a adviceTest, first, second *checkout) {
	first = writeCheckout(t, m, "first", strings.ReplaceAll(manifest, "WHO", "first"))
	second = writeCheckout(t, m, "second", strings.ReplaceAll(manifest, "WHO", "second"))
	first.start()
	second.start()
	return adviceTest{t, map[string]*checkout{".slimfaas": first, "-2": second}}, first, second
}

// suggestionsIn returns the commands that a text suggests, without the program's name.
func suggestionsIn(text string) (commands []string) {
	for _, suggestion := range suggestionPattern.FindAllString(strings.Join(strings.Fields(text), " "), -1) {
		commands = append(commands, strings.TrimPrefix(suggestion, "slimfaas "))
	}
	return commands
}

// problem is something that `doctor` reports: a part of its description, and a command that it suggests. An @ in the
// command stands for the suffix of a checkout's names.
type problem struct{ text, command string }

// diagnose waits until `doctor` has reported each problem for the checkouts with the given suffixes, and returns all
// commands that it has suggested meanwhile.
func (a adviceTest) diagnose(timeout time.Duration, suffixes []string, problems ...problem) (commands []string) {
	a.Helper()
	missing := map[problem]bool{}
	for _, p := range problems {
		for _, suffix := range suffixes {
			missing[problem{p.text, strings.ReplaceAll(p.command, "@", suffix)}] = true
		}
	}
	type issue struct{ Text, Reason, Remedy string }
	var output string
	if testkit.Await(a.Context(), timeout, timeout/240, func() error {
		output, _ = a.bySuffix["-2"].tryCLI("doctor", "--json")
		var report struct {
			Checks []struct{ Problems, Notes []issue }
		}
		_ = json.NewDecoder(strings.NewReader(output)).Decode(&report) // an error message follows
		for _, check := range report.Checks {
			for _, i := range slices.Concat(check.Problems, check.Notes) {
				text := i.Text + " " + i.Reason + " " + i.Remedy
				suggested := suggestionsIn(text)
				commands = append(commands, suggested...)
				maps.DeleteFunc(missing, func(p problem, _ bool) bool {
					return strings.Contains(text, p.text) && slices.Contains(suggested, p.command)
				})
			}
		}
		if len(missing) > 0 {
			return harness.ErrConditionNotMet
		}
		return nil
	}) != nil {
		a.Errorf("doctor does not report %q:\n%s", slices.Collect(maps.Keys(missing)), output)
	}
	return commands
}

var bothSuffixes = []string{".slimfaas", "-2"}

// collect returns the commands that the given command suggests in a checkout, once the wanted ones are among them.
func (a adviceTest) collect(c *checkout, command string, wanted ...string) []string {
	a.Helper()
	found := map[string]bool{}
	var output string
	if !waitUntil(2*waitTimeout, func() bool {
		output, _ = c.tryCLI(strings.Fields(command)...)
		for _, suggestion := range suggestionsIn(output) {
			found[suggestion] = true
		}
		return !slices.ContainsFunc(wanted, func(want string) bool { return !found[want] })
	}) {
		a.Fatalf("slimfaas %s suggests %q, want %q:\n%s", command, slices.Sorted(maps.Keys(found)), wanted, output)
	}
	return slices.Sorted(maps.Keys(found))
}

// follow runs each command in both checkouts and in a third directory, and checks whom it reaches.
func (a adviceTest) follow(commands ...string) {
	a.Helper()
	first, second := a.bySuffix[".slimfaas"], a.bySuffix["-2"]
	commands = slices.Compact(slices.Sorted(slices.Values(commands)))
	a.Logf("following %q", commands)
	for _, command := range commands {
		match := suggestionPattern.FindStringSubmatch("slimfaas " + command)
		name := strings.TrimPrefix(match[2], "job/")
		meant := a.bySuffix[match[3]]
		if meant == nil {
			a.Errorf("slimfaas %s means another function in each checkout", command)
			continue
		}
		namesake := regexp.MustCompile(second.who + `|\b` + name + `-2\b`)
		if meant == second {
			namesake = regexp.MustCompile(first.who + `|\b` + name + `(?:\.slimfaas| is |:)`)
		}
		for i, u := range []*Up{second.Up, first.Up, first.in("/")} {
			output, code := u.tryCLI(strings.Fields(command)...)
			isUnknown := strings.Contains(output, `" not found`)
			if isUnknown && i > 0 && strings.Contains(output, `"`+name+`"`) && cleanupPattern.MatchString(command) {
				continue // the first run has removed all that was left of the function
			}
			if i > 0 && match[1] == "jobs rm" && !namesake.MatchString(output) {
				continue // the first run has removed the job's run
			}
			if isUnknown || code > 1 || strings.Contains(output, "using ") || namesake.MatchString(output) {
				a.Errorf("slimfaas %s in %s, meant for %s, exits with %d:\n%s", command, u.dir, meant.who, code, output)
			}
			if match[1] == "logs" {
				meant.wantOwn(output)
			}
		}
	}
}

// onePerForm keeps one of the commands that differ only in the declared name.
func onePerForm(commands []string) []string {
	byForm := map[string]string{}
	for _, command := range slices.Sorted(slices.Values(commands)) {
		byForm[suggestionPattern.ReplaceAllString("slimfaas "+command, "$1 $3 $4")] = command
	}
	return slices.Collect(maps.Values(byForm))
}

// leaveRunAndSchedule adds a run of reset-db that waits for billing, which must be paused, and a schedule. It returns
// the run's ID.
func (c *checkout) leaveRunAndSchedule() string {
	c.t.Helper()
	c.awaitJob()
	resp, err := Client.Post(c.URL+"/job-schedules/reset-db", "application/json", strings.NewReader(`{"Schedule": "0 3 29 2 *"}`))
	if err != nil {
		c.t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusCreated {
		c.t.Fatalf("adding a schedule: %s", resp.Status)
	}
	return c.submit(http.MethodPost, "/job/reset-db", `{"DependsOn": ["billing"]}`)
}

func TestSuggestedCommandsWorkInEveryDirectory(t *testing.T) {
	requirePrograms(t, "node")
	harness.LimitedParallel(t)
	a, first, second := startCheckouts(t, Machine{Command: localCommands(t)}, problemManifest())
	for _, c := range []*checkout{first, second} {
		c.runCLI("call", "api", "/missing", "--async")
		for range 2 {
			c.runCLI("call", "busy", "/", "--async", "--ordering-key", "k")
			c.runCLI("call", "hang", "/", "--async")
		}
		for range 3 { // that many count as a stall
			c.runCLI("call", "full", "/", "--async")
		}
	}
	commands := a.diagnose(waitTimeout, bothSuffixes, problem{"is crashing", "logs failed@"})
	for _, c := range a.bySuffix {
		c.runCLI("sleep", "failed")
	}
	commands = append(commands, a.diagnose(waitTimeout, bothSuffixes,
		problem{"is crashing", "logs crash@"},
		problem{"The last start", "wake failed@"},
		problem{"invalid configuration", "explain broken@"},
		problem{"is not ready", "explain slow@"},
		problem{"fails to start", "explain late@"},
		problem{"helper process", "logs styles@"},
		problem{"failed permanently", "dead-letters redrive api@"},
		problem{"blocked ordering key", "calls busy@ --retry"},
		problem{"responds that it is busy", "calls full@"},
		problem{"are stuck", "restart hang@ --force"},
		problem{"A schedule of job", "logs nightly@"},
		problem{"A schedule of cron", "explain cron@"})...)
	commands = append(commands, a.collect(first, "ls")...)
	operator := first.machine.withEnv("SLIMFAAS_URL=" + first.dashboard)
	report, _ := operator.Command(t.Context(), "/", "edge", "doctor").Output()
	if text := string(report); !strings.Contains(text, "Run `edge logs crash-2`") || strings.Contains(text, "`slimfaas ") {
		t.Errorf("the edge's doctor does not suggest its own commands:\n%s", report)
	}
	for suffix, c := range a.bySuffix {
		commands = slices.Concat(commands,
			a.collect(c, "explain crash", "logs crash"+suffix),
			a.collect(c, "calls api", "dead-letters ls api"+suffix),
			a.collect(c, "dead-letters ls api", "dead-letters redrive api"+suffix),
			a.collect(c, "jobs reset-db", "run reset-db"+suffix),
			a.collect(c, "ls job/reset-db", "jobs reset-db"+suffix),
			a.collect(c, "dead-letters api", "dead-letters ls api"+suffix),
			a.collect(c, "dead-letters redrive api 1", "dead-letters ls api"+suffix),
			a.collect(c, "explain job/nightly", "logs job/nightly"+suffix),
			a.collect(c, "logs reset-db", "run reset-db"+suffix),
			a.collect(c, "logs reset-db 1", "jobs reset-db"+suffix),
			a.collect(c, "jobs rm reset-db 1", "jobs reset-db"+suffix),
			a.collect(c, "pause cron --wait 0", "pause cron"+suffix),
			a.collect(c, "pause billing", "resume billing"+suffix),
			a.collect(c, "explain billing", "resume billing"+suffix),
			a.collect(c, "call billing /", "resume billing"+suffix),
			a.collect(c, "scale billing 1", "resume billing"+suffix))
		names := "api" + suffix + ",hang" + suffix
		wantCLI(t, c.Up, "logs api hang", 1, "`slimfaas logs --functions "+names+"`")
		for _, u := range []*Up{first.Up, second.Up, c.in("/")} {
			c.wantOwn(u.runCLI("logs", "--functions", names))
		}
	}
	if !isFullRun() {
		commands = onePerForm(commands)
	}
	a.follow(slices.DeleteFunc(commands, func(command string) bool { return command == "resume billing-2" })...)
	first.wantOwn(first.runCLI("call", "billing", "/who"))
	wantCLI(t, second.Up, "call billing /who", 1, "has paused billing-2")
	a.follow("resume billing-2")

	// The advice about a stopped checkout leaves the running one alone.
	for _, c := range []*checkout{first, second} {
		c.runCLI("call", "billing", "/who", "--async", "-H", "SlimFaas-Delay: 1h")
		wantSubstrings(t, c.runCLI("calls", strings.TrimSpace(c.runCLI("call", "api", "/gone", "--async")), "--wait"), "Dead")
	}
	first.runCLI("pause", "billing")
	first.leaveRunAndSchedule()
	first.runCLI("down")
	cleanup := []problem{
		{"unfinished async calls", "calls rm billing@ --all"}, {"has dead letters", "dead-letters purge api@ --all"},
		{"still has a schedule", "jobs reset-db@"},
	}
	a.diagnose(waitTimeout, []string{".slimfaas"}, cleanup...)
	for _, p := range cleanup {
		a.follow(strings.ReplaceAll(p.command, "@", ".slimfaas"))
	}
	if calls := second.runCLI("calls"); strings.Count(calls, " billing") != 1 || !strings.Contains(calls, " billing-2 ") {
		t.Errorf("want only the call to billing-2:\n%s", calls)
	}
	if dead := second.runCLI("dead-letters", "ls"); strings.Contains(dead, " api ") || !strings.Contains(dead, " api-2 ") {
		t.Errorf("want only the dead letters of api-2:\n%s", dead)
	}
}
