package shutdown

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// parseSetup builds programs from a list such as "web needs=db uses=db; db tcp; +worker uses=db". A plus marks a
// process. The other words are:
//
//	tcp, port     the function has a TCP port, or a fixed port
//	asleep        the function has no replica
//	listens       the process listens on a TCP port
//	container     it may listen where that cannot be seen, as tsx and `docker run` do
//	needs=NAME    DependsOn has the name
//	uses=NAME     it is connected to that program, which may be outside the stack
func parseSetup(setup string) (p programs) {
	portOf := func(name string) int { return 1 + int(crc32.ChecksumIEEE([]byte(name))%60000) }
	isFunction := func(name string) bool { return strings.Contains("; "+setup+" ", "; "+name+" ") }
	for text := range strings.SplitSeq(setup, "; ") {
		words := strings.Fields(text)
		name, isProcess := strings.CutPrefix(words[0], "+")
		f := function{name: name, isRunning: !slices.Contains(words, "asleep")}
		for _, word := range words[1:] {
			switch key, value, _ := strings.Cut(word, "="); key {
			case "tcp":
				f.tcpPorts = []int{portOf(name)}
				f.served = tcpEndpoints(portOf(name))
			case "port", "listens":
				f.hasFixedPort = true
				f.served = tcpEndpoints(portOf(name))
				f.direct = f.served
			case "container":
				f.mayListenElsewhere = true
			case "needs":
				f.dependsOn = append(f.dependsOn, value)
			case "uses":
				f.used = append(f.used, tcpEndpoints(portOf(value))...)
				if !isFunction(value) {
					f.backends = append(f.backends, tcpEndpoints(portOf(value))...)
				}
			}
		}
		if isProcess {
			p.processes = append(p.processes, helper{name: name, declaredName: name, programSockets: f.programSockets})
		} else {
			p.functions = append(p.functions, f)
		}
	}
	return p
}

// formatSteps separates the steps by bars. A question mark follows each program that gets a second grace period.
func formatSteps(steps []step) string {
	var texts []string
	for _, s := range steps {
		names := slices.Concat(s.functions, s.processes)
		for i, name := range names {
			if slices.Contains(s.waitingFunctions, name) || slices.Contains(s.waitingProcesses, name) {
				names[i] += "?"
			}
		}
		texts = append(texts, strings.Join(names, " "))
	}
	return strings.Join(texts, " | ")
}

func TestOrder(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		setup string
		// wantAlone is for the last project of a stack, if that differs. It can only for one without TCP ports.
		want, wantAlone string
	}{
		"TCP database":   {setup: "web uses=db; db tcp; +worker uses=db", want: "web | worker | db"},
		"idle worker":    {setup: "web; db tcp; +worker", want: "web | worker | db"},
		"sleeping store": {setup: "web; db tcp asleep; +worker", want: "web | worker | db"},
		"busy app process behind a proxy function": {
			setup: "nginx uses=app; db tcp; +app listens uses=db",
			want:  "nginx | app | db",
		},
		"fixed-port database beside a TCP function": {
			setup: "web needs=db; db port; cache tcp asleep; +worker uses=db",
			want:  "web | worker | db | cache",
		},
		"named database":              {setup: "web needs=db; db port; +worker uses=db", want: "web | worker | db"},
		"named database, idle worker": {setup: "web needs=db; db port; +worker", want: "web | worker | db"},
		"unnamed fixed-port database": {setup: "db port; +worker uses=db", want: "worker | db"},
		"stream from a fixed port":    {setup: "web port; +follower uses=web", want: "follower | web"},
		"stream from a fixed port, and a TCP function": {
			setup: "web port; store tcp asleep; +follower uses=web",
			want:  "follower | web | store",
		},
		"store process and TCP database": {
			setup: "web uses=redis; db tcp; +worker uses=redis uses=db; +redis listens",
			want:  "web | worker | db | redis",
		},
		"TCP function with a store process": {setup: "api tcp uses=db; +db listens", want: "api | db"},
		"the same, idle":                    {setup: "api tcp; +db listens", want: "api | db"},
		"the same, behind a script":         {setup: "api tcp uses=daemon; +script", want: "api | script"},
		"chain to a store process": {
			setup: "front needs=api; api uses=db; +db listens",
			want:  "front | api | db",
		},
		"chain to a store process, and a TCP function": {
			setup: "front needs=api; api uses=redis; cache tcp; +redis listens",
			want:  "front | api | cache | redis",
		},
		"fixed-port web with a store process": {setup: "web port uses=redis; +redis listens", want: "web | redis"},
		"the same, but idle": {
			setup:     "web port; +redis listens",
			want:      "web | redis",
			wantAlone: "web redis",
		},
		"proxy process in front of an app process": {
			setup: "db tcp; +app listens uses=db; +proxy listens uses=app",
			want:  "app proxy | db",
		},
		"proxy in a container": {
			setup: "db tcp; +app listens uses=db; +proxy container",
			want:  "app? | db | proxy",
		},
		"process between two TCP functions": {
			setup: "proxy tcp uses=app; db tcp; idle tcp asleep; +app listens uses=db",
			want:  "proxy | app | db idle",
		},
		"process between a fixed port and a TCP function": {
			setup: "web port; db tcp; +api listens uses=db",
			want:  "web | api | db",
		},
		"backend that is also a direct client": {
			setup: "web port uses=app; +app listens uses=web",
			want:  "web? | app",
		},
		"declared process": {
			setup: "api tcp needs=processes:script; +script; +worker",
			want:  "worker | api | script",
		},
		"declared process without a server": {setup: "web needs=processes:redis; +redis listens", want: "web | redis"},
		"declared process that is a client": {
			setup: "web port needs=processes:api; db tcp; +api",
			want:  "web | api | db",
		},

		// These can lose a write, as the manual says.
		"no server": {
			setup:     "web uses=redis; +worker uses=redis; +redis listens",
			want:      "web | worker redis",
			wantAlone: "web worker redis",
		},
		"idle worker that listens": {setup: "web; db tcp; +worker container", want: "web | db | worker"},
		"idle app behind a proxy":  {setup: "nginx; db tcp; +app listens", want: "nginx | db | app"},
		"worker that listens, store process": {
			setup: "db tcp; +worker listens uses=redis; +redis listens",
			want:  "db | worker redis",
		},
		"idle worker that listens, named database": {
			setup:     "web port needs=db; db port; +worker container",
			want:      "web db | worker",
			wantAlone: "web worker? | db",
		},
	} {
		p := parseSetup(c.setup)
		if got := formatSteps(order(p)); got != c.want {
			t.Errorf("%s: order(%q) = %q, want %q", name, c.setup, got, c.want)
		}
		if strings.Contains(c.setup, " tcp") {
			continue
		}
		p.prefersOneStep = true
		if c.wantAlone == "" {
			c.wantAlone = c.want
		}
		if got := formatSteps(order(p)); got != c.wantAlone {
			t.Errorf("%s: order(%q) for the last project = %q, want %q", name, c.setup, got, c.wantAlone)
		}
	}
}

func TestDependencyOfAJobIsAServer(t *testing.T) {
	t.Parallel()
	p := parseSetup("db; +worker")
	p.jobDependencies = []string{"db"}
	if got, want := formatSteps(order(p)), "worker | db"; got != want {
		t.Errorf("order() = %q, want %q", got, want)
	}
}

// Whatever the sockets say, each program stops once, and no running function after what its DependsOn names.
func TestOrderStopsEverythingOnceAndKeepsDeclarations(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	functions, processes := []string{"a", "b", "c", "d"}, []string{"p", "q", "r"}
	all := slices.Concat(functions, processes)
	pick := func(words ...string) string { return " " + words[random.IntN(len(words))] }
	pickName := func(prefix string, names []string) string { return pick("", prefix+names[random.IntN(len(names))]) }
	for range 5000 {
		var parts []string
		for _, name := range functions {
			parts = append(parts, name+pick("", "", "tcp", "port")+pick("", "", "asleep")+pickName("uses=", all)+
				pickName("needs=", functions)+pickName("needs=processes:", processes))
		}
		for _, name := range processes {
			parts = append(parts, "+"+name+pick("", "listens", "container")+pickName("uses=", all))
		}
		setup := strings.Join(parts, "; ")
		p := parseSetup(setup)
		p.prefersOneStep = !strings.Contains(setup, " tcp") && random.IntN(2) == 0
		steps := order(p)
		stepOf := map[string]int{}
		var stopped []string
		for i, s := range steps {
			for _, name := range slices.Concat(s.functions, s.processes) {
				stopped = append(stopped, name)
				stepOf[name] = i
			}
		}
		if slices.Sort(stopped); !slices.Equal(stopped, all) {
			t.Fatalf("order(%q) = %q, want each program once", setup, formatSteps(steps))
		}
		for _, f := range slices.DeleteFunc(p.functions, func(f function) bool { return !f.isRunning }) {
			for _, dependency := range f.dependsOn {
				name, isProcess := strings.CutPrefix(dependency, processPrefix)
				if isProcess && stepOf[name] <= stepOf[f.name] {
					t.Fatalf("order(%q) = %q, want %s before %s", setup, formatSteps(steps), f.name, name)
				}
				if stepOf[name] < stepOf[f.name] {
					t.Fatalf("order(%q) = %q, want %s not after %s", setup, formatSteps(steps), f.name, name)
				}
			}
		}
	}
}
