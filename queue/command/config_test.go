package command

import (
	"bytes"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/queue/internal/app"
	"github.com/slimfaas/slimfaas/shared/program"
	"github.com/slimfaas/slimfaas/shared/program/settings"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

func TestParseMembers(t *testing.T) {
	t.Parallel()
	// Each member has three ports: Raft, the queue's API, and the routes between the NATS servers.
	for text, want := range map[string]string{
		"":                                "",
		"queue-0=host":                    "queue-0=host:3262:3263:6222",
		"queue-0=127.0.0.1:1:2:3":         "queue-0=127.0.0.1:1:2:3",
		"q=[::1]":                         "q=[::1]:3262:3263:6222",
		"q=[::1]:1:2:3":                   "q=[::1]:1:2:3",
		" a=x , b=y:1:2:3, c=z ":          "a=x:3262:3263:6222,b=y:1:2:3,c=z:3262:3263:6222",
		"a=x,b=y,c=z,d=w":                 "a=x:3262:3263:6222,b=y:3262:3263:6222,c=z:3262:3263:6222,d=w:3262:3263:6222",
		"a=x,a=y,c=z":                     "error: a is listed twice",
		"a":                               "error: expected name=host",
		"=x":                              "error: expected name=host",
		"a=":                              "error: expected name=host",
		"a=x:1":                           "error: expected name=host",
		"a=x:1:2:3:4":                     "error: expected name=host",
		"a=x:1:2:port":                    "error: is not a port",
		"a=x:1:2:70000":                   "error: is not a port",
		"a=x:0:2:3":                       "error: is not a port",
		"a=[::1:1:2:3":                    "error: missing ]",
		"a=:1:2:3":                        "error: expected name=host",
		"queue-0=a,queue-1=b,queue-2=c,,": "queue-0=a:3262:3263:6222,queue-1=b:3262:3263:6222,queue-2=c:3262:3263:6222",
	} {
		var m app.Members
		err := m.UnmarshalText([]byte(text))
		if wantErr, wantsError := strings.CutPrefix(want, "error: "); wantsError {
			if err == nil || !strings.Contains(err.Error(), wantErr) {
				t.Errorf("%q: %v, want %s", text, err, wantErr)
			}
			continue
		}
		got, _ := m.MarshalText()
		if err != nil || string(got) != want {
			t.Errorf("%q: %s, %v; want %s", text, got, err, want)
		}
	}
}

func TestConfigurationComesFromTheEnvironment(t *testing.T) {
	t.Parallel()
	var c Config
	warnings, err := settings.Load(envPrefix, &c, []string{
		"QUEUE_NAME=queue-1", "SlimData__Directory=/database", "QUEUE_MEMBERS=queue-0=a,queue-1=b,queue-2=c",
		"QUEUE_INSECURE=true", "LOG_LEVEL=debug",
	})
	if err != nil || len(warnings) != 0 {
		t.Fatalf("Load() = %q, %v, want no warnings and no error", warnings, err)
	}
	// Keep holds the retention settings. HistoryCount, the number of succeeded and cancelled calls that are
	// remembered, and BusAddress have their defaults.
	if c.Node.DataDir != "/database" {
		t.Errorf("DataDir = %q, want /database", c.Node.DataDir)
	}
	if len(c.Node.Members) != 3 || c.Node.Members[2].APIAddress != "c:3263" {
		t.Errorf("Members = %+v, want 3, the last with the API address c:3263", c.Node.Members)
	}
	if c.Listen.BusAddress != ":4222" {
		t.Errorf("BusAddress = %q, want :4222", c.Listen.BusAddress)
	}
	if c.Keep.HistoryCount != 1_000_000 {
		t.Errorf("HistoryCount = %d, want 1000000", c.Keep.HistoryCount)
	}
	_, err = settings.Load(envPrefix, &Config{}, []string{
		"QUEUE_HISTORY_AGE=1m", "QUEUE_API_ADDRESS=nowhere", "QUEUE_MEMBERS=a=x,b=y",
	})
	if err == nil {
		t.Fatal("invalid settings were accepted")
	}
	for _, want := range []string{"QUEUE_HISTORY_AGE", "QUEUE_API_ADDRESS", "2 members"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("error does not mention %s: %v", want, err)
		}
	}
}

func TestSettingsHandleCommonInputVariants(t *testing.T) {
	t.Parallel()
	for _, members := range []string{
		"queue-0=a;queue-1=b;queue-2=c", "\"queue-0=a, queue-1=b, queue-2=c\"", "queue-0=a\r\nqueue-1=b\r\nqueue-2=c\r\n",
	} {
		var c Config
		if _, err := settings.Load(envPrefix, &c, []string{
			"QUEUE_NAME=queue-1", "QUEUE_INSECURE=true", "QUEUE_MEMBERS=" + members,
		}); err != nil || len(c.Node.Members) != 3 {
			t.Errorf("%q has %d members: %v", members, len(c.Node.Members), err)
		}
	}
	_, err := settings.Load(envPrefix, &Config{}, []string{"QUEUE_DISK_REFUSE_PERCENT=0.85"})
	if err == nil || !strings.Contains(err.Error(), "QUEUE_DISK_REFUSE_PERCENT") ||
		!strings.Contains(err.Error(), "85 rather than 0.85") {
		t.Errorf("fraction given as a percentage: got %v, want an error with a hint", err)
	}
}

// A new cluster needs 1, 3 or 5 members. With QUEUE_JOIN, the node instead waits to be added to an existing
// cluster, so any number is valid as long as it includes another member.
func TestEvenMemberCountRequiresJoin(t *testing.T) {
	t.Parallel()
	load := func(environ ...string) error {
		_, err := settings.Load(envPrefix, &Config{}, append(environ, "QUEUE_INSECURE=true"))
		return err
	}
	if err := load("QUEUE_MEMBERS=a=x,b=y,c=z,d=w"); err == nil || !strings.Contains(err.Error(), "4 members") {
		t.Errorf("bootstrapping with four members: got %v, want an error", err)
	}
	if err := load("QUEUE_MEMBERS=a=x,b=y,c=z,d=w", "QUEUE_JOIN=true"); err != nil {
		t.Error(err)
	}
	if err := load("QUEUE_MEMBERS=a=x", "QUEUE_JOIN=true"); err == nil {
		t.Error("joining a cluster with no other member succeeded, want an error")
	}
}

func TestCommands(t *testing.T) {
	t.Parallel()
	for args, want := range map[string]string{
		"version": "queue ", "--help": "queue health", "config-doc": "`QUEUE_MEMBERS`",
	} {
		status, out := runCommand(t, args, nil)
		if status != program.ExitOK {
			t.Errorf("queue %s: exit status = %d, want %d", args, status, program.ExitOK)
		}
		if !strings.Contains(out, want) {
			t.Errorf("queue %s: output = %q, want it to contain %q", args, out, want)
		}
	}
	if status, _ := runCommand(t, "dance", nil); status != program.ExitUsage {
		t.Errorf("exit status of an unknown command = %d, want %d", status, program.ExitUsage)
	}
	// rejoin needs the ID of the installation (the cluster) as its argument.
	if status, _ := runCommand(t, "rejoin", nil); status != program.ExitUsage {
		t.Errorf("rejoin without an ID: exit status %d", status)
	}
	environ := []string{"QUEUE_ADMIN_ADDRESS=" + testkit.FreeAddresses(t, 1)[0], "QUEUE_INSECURE=true"}
	if status, _ := runCommand(t, "health", environ); status != program.ExitError {
		t.Errorf("health check without a running node: exit status %d", status)
	}
}

// runCommand runs the named subcommand, and returns its exit status and its combined stdout and stderr.
func runCommand(t *testing.T, name string, environ []string) (status int, out string) {
	t.Helper()
	var output bytes.Buffer
	status = queueProgram.Do(t.Context(), []string{name}, program.Terminal{Environ: environ, Out: &output, Err: &output})
	return status, output.String()
}
