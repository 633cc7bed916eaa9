package process

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

func TestSplitRunCommand(t *testing.T) {
	t.Parallel()
	for commandLine, want := range map[string]string{
		"docker run --rm app run":                    "docker | --rm app run",
		"/usr/bin/podman container run app":          "/usr/bin/podman | app",
		"docker --context lab -D --tls=true run app": "docker --context lab -D --tls=true | app",
		"docker compose run app":                     "",
		"docker --tls=true exec db npm run dev":      "",
		"docker start -a db":                         "",
		"npm run dev":                                "",
		"":                                           "",
	} {
		got := ""
		if command, runArgs, ok := splitRunCommand(strings.Fields(commandLine)); ok {
			got = strings.Join(command, " ") + " | " + strings.Join(runArgs, " ")
		}
		if got != want {
			t.Errorf("splitRunCommand(%q) = %q, want %q", commandLine, got, want)
		}
	}
}

func TestOnlyTheReplicasOwnContainerIsSelected(t *testing.T) {
	t.Parallel()
	startedAt := time.Date(2027, 1, 8, 12, 0, 0, 500_000_000, time.UTC)
	const own = `{"Id":"own","Created":"2027-01-08T13:00:00.6+01:00","Config":{"Image":"docker.io/library/app:latest"},` +
		`"NetworkSettings":{"Ports":{"80/tcp":[{"HostPort":"5000"}],"81/tcp":null}}}`
	other := func(from, to string) string { return strings.NewReplacer(`"own"`, `"other"`, from, to).Replace(own) }
	for _, c := range []struct{ name, containers, want string }{
		{"its own", own, "own"},
		{"its own, beside another", other("5000", "5432") + "," + own, "own"},
		{"older than the replica", other("00.6", "00.4"), ""},
		{"another port", other("5000", "50000"), ""},
		{"the port only inside", other(`"80/tcp":[{"HostPort":"5000"}]`, `"5000/tcp":null`), ""},
		{"UDP", other("80/tcp", "80/udp"), ""},
		{"another image", other("app:latest", "postgres:18"), ""},
		{"two on different addresses", own + "," + other("00.6", "09.0"), ""},
	} {
		var all []container
		if err := json.Unmarshal([]byte("["+c.containers+"]"), &all); err != nil {
			t.Fatal(err)
		}
		got, found := selectContainer(all, []string{"--rm", "-p", "5000:80", "app"}, 5000, startedAt)
		if got.ID != c.want || found != (c.want != "") {
			t.Errorf("%s: selected container = %q, %t, want %q", c.name, got.ID, found, c.want)
		}
	}
}
