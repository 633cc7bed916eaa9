package policy

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// suite describes the tests that a make target selects.
type suite struct {
	target string
	// part is the part of .ci/run that calls the target. It is empty for benchmarks, which need a quiet machine.
	part string
	// dirs and names are regular expressions for the directories and the names of the tests.
	dirs, names string
	buildTag    string
	// selection is the text in the makefiles that selects these tests.
	selection string
}

const (
	// workspaceDirs matches the packages of the product's modules. deploy/release is a module of its own.
	workspaceDirs = `^(edge|queue|scaler|shared|deploy$|deploy/(internal|local|slimfaas))`
	slowTests     = "^Test(Clients|Chaos(Input|Sessions|ColdCalls|Hundred|Soak|Bus|FunctionPorts)|JupyterLab|GeneratedClient)"
	quickDirs     = `^integration/(cluster|docs|figures|history|openapi|policy|stored|surface|timing)\b`
)

var suites = []suite{
	{"test", "test", workspaceDirs, "", "", "./edge/... ./scaler/... ./deploy/... ./shared/..."},
	{"integration-race", "race", `^integration/(e2e|upgrade|clients)$`, "", "", ":= ./e2e ./upgrade ./clients"},
	{"test", "test", quickDirs, "", "", "$(short_packages) $(quick_packages)"},
	{"manual", "manual", `^integration/manual$`, "", "", "$(processes) ./manual"},
	{"test-long", "faults", `^integration/(faults|install|servers)$`, "", "", "./faults ./install ./servers"},
	{"slow", "slow", `^integration/(clients|e2e|faults|openapi)$`, slowTests, "", "slow_tests := " + slowTests},
	{"transparency", "transparency", `^integration/transparency$`, "", "", "./transparency"},
	{"transparency-full", "transparency-full", `^integration/transparency$`, "", "", "transparency-full: export"},
	{"timing", "timing", `^integration/timing$`, "^TestTiming", "timing", "^TestTiming)"},
	{"e2e-install", "packages", `^integration/install$`, "", "timing", "-v ./install"},
	{"e2e-install", "packages", `^integration/install$`, "^Test(GoInstall|WakeGroupsWithBullMQ)$", "", "-v ./install"},
	{"e2e-install", "packages", `^deploy/release$`, "", "", "cd deploy/release && GOWORK=off go test ."},
	{"apps", "apps", `^integration/apps$`, "", "", "cd integration/apps"},
	{"e2e-web", "web", `^integration/web$`, "", "", "cd integration/web"},
	{"e2e-web-full", "web", `^integration/web$`, "^TestUpKeepsCORSOfVite$", "", "e2e-web-full: export SLIMFAAS_FULL"},
	{"e2e-kube-full", "kube", `^integration/kube/e2e$`, "", "", "kube-e2e.test ./e2e"},
	{"chart", "chart", `^integration/kube/helm$`, "", "", "cd integration/kube/helm && GOWORK=off go test -count=1 ."},
	{"e2e-compose", "compose", `^integration/compose$`, "^TestCompose$", "compose", `"^TestCompose$$/`},
	{"e2e-compose", "compose", `^integration/compose/allinone$`, "", "compose", "allinone-e2e.test ./compose/allinone"},
	{"e2e-compose-full", "compose", `^integration/compose/allinone$`, "^TestUpBuildsFromSource$", "compose",
		"e2e-compose-full: export SLIMFAAS_FULL"},
	{"bench-queue", "", `^integration/bench$`, "^TestBenchQueue", "bench", "'^TestBenchQueue'"},
	{"bench-ordering", "", `^integration/bench$`, "^TestBenchOrderingKeys$", "bench", "^TestBenchOrderingKeys$$"},
	{"bench-edge", "", `^integration/bench$`, "^TestBenchEdge", "bench", "^TestBenchEdge)"},
	{"bench-edge", "", `^edge/internal/proxy/eventloop$`, "^TestBench", "bench", "./edge/internal/proxy/eventloop"},
	{"bench-backlog", "", `^integration/bench$`, "^TestBench(Memory|Fairness|Backlog)", "bench",
		"Memory,Fairness|Backlog"},
	{"bench-scale", "", `^integration/bench$`, "^TestBenchTriggers$", "bench", "^TestBenchTriggers$$"},
	{"bench-scale", "", `^scaler/internal/(controller|decide/scale)$`, "^TestBench", "bench",
		"./scaler/internal/decide/scale ./scaler/internal/controller"},
}

// testFunction is a test or a fuzz target in the repository.
type testFunction struct {
	dir, buildTag, name string
	// needsFullSize is true if the test begins by skipping itself unless SLIMFAAS_FULL is set.
	needsFullSize bool
}

// isFullSize reports whether the target sets SLIMFAAS_FULL.
func (s suite) isFullSize() bool {
	return s.target == "slow" || s.target == "e2e-install" || strings.HasSuffix(s.target, "-full")
}

// selectTests returns those of the tests that the suite runs.
func (s suite) selectTests(tests []testFunction) []testFunction {
	dirs := regexp.MustCompile(s.dirs)
	names := regexp.MustCompile(s.names)
	var selected []testFunction
	for _, test := range tests {
		skipsItself := test.needsFullSize && !s.isFullSize()
		if !skipsItself && test.buildTag == s.buildTag && dirs.MatchString(test.dir) && names.MatchString(test.name) {
			selected = append(selected, test)
		}
	}
	return selected
}

// listTests returns the tests of all modules. A constraint on the platform does not count as a build tag.
func listTests(t *testing.T) []testFunction {
	t.Helper()
	declaration := regexp.MustCompile(`^((?:Test|Fuzz)\w+)\(\w+ \*testing\.[TF]\)`)
	fullSizeGuard := regexp.MustCompile(`\n\tif .*(SLIMFAAS_FULL|[fF]ullSize|isFullRun).*\n\t\tt\.Skip`)
	constraint := regexp.MustCompile(`^//go:build (.*)`)
	var tests []testFunction
	for _, module := range []string{"edge", "queue", "scaler", "shared", "deploy", "integration"} {
		err := fs.WalkDir(os.DirFS(repoRoot), module, func(file string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(file, "_test.go") {
				return err
			}
			source := readRepoFile(t, file)
			buildTag := ""
			if match := constraint.FindStringSubmatch(source); match != nil && match[1] != "linux" && match[1] != "unix" {
				buildTag = match[1]
			}
			for function := range strings.SplitSeq(source, "\nfunc ") {
				if match := declaration.FindStringSubmatch(function); match != nil {
					tests = append(tests, testFunction{path.Dir(file), buildTag, match[1], fullSizeGuard.MatchString(function)})
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return tests
}

func TestEveryTestBelongsToASuite(t *testing.T) {
	tests := listTests(t)
	hasSuite := map[testFunction]bool{}
	for _, s := range suites {
		selected := s.selectTests(tests)
		if len(selected) == 0 {
			t.Errorf("make %s selects no test in %s", s.target, s.dirs)
		}
		for _, test := range selected {
			hasSuite[test] = true
		}
	}
	for _, test := range tests {
		if !hasSuite[test] {
			t.Errorf("no suite runs %+v: add it to a make target and to the table of suites", test)
		}
	}
}

func TestSuitesMatchMakefilesAndCI(t *testing.T) {
	makefiles := readRepoFile(t, "Makefile")
	for _, pattern := range []string{"*/targets.mk", "*/*/targets.mk"} {
		files, err := fs.Glob(os.DirFS(repoRoot), pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			makefiles += readRepoFile(t, file)
		}
	}
	script := readRepoFile(t, ".ci/run")
	for _, s := range suites {
		if !strings.Contains(makefiles, "\n"+s.target+":") || !strings.Contains(makefiles, s.selection) {
			t.Errorf("the makefiles lack the target %s or its selection %q", s.target, s.selection)
		}
		if s.part != "" && !callsTarget(script, s) {
			t.Errorf("the part %s of .ci/run does not run make %s for the tests %q", s.part, s.target, s.names)
		}
	}
}

// callsTarget reports whether the suite's part calls its target, with no RUN that leaves out tests of the suite.
func callsTarget(script string, s suite) bool {
	part := regexp.MustCompile(`(?m)^part_` + s.part + `\(\) \{(.*); \}$`).FindStringSubmatch(script)
	if part == nil {
		return false
	}
	return slices.ContainsFunc(strings.Split(part[1], "&&"), func(command string) bool {
		words := strings.Fields(command)
		selectsAll := !strings.Contains(command, "RUN=") || slices.Contains(words, "RUN="+strings.Trim(s.names, "^$"))
		return slices.Contains(words, s.target) && selectsAll
	})
}
