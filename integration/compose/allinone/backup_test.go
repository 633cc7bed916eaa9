//go:build compose

package allinone

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// wikiProject runs the PostgreSQL in the directory %[1]s. Like the official image, it initializes an empty volume.
const wikiProject = `  db:
    <<: *private
    user: "0"
    entrypoint: [sh, -ec, "as='setpriv --reuid nobody --regid 65534 --clear-groups'; chown nobody /pg; cd /pg;
      test -e PG_VERSION || { $$as %[1]s/initdb --no-sync --locale=C -U wiki -A trust /pg;
      echo host all all all trust >>pg_hba.conf; }; exec $$as %[1]s/postgres -D /pg -h '*' -k ''"]
    environment: {PATH: /usr/bin}
    volumes: [/bin:/bin:ro, /usr:/usr:ro, /lib:/lib:ro, /lib64:/lib64:ro, /etc/passwd:/etc/passwd:ro, db:/pg]
    stop_signal: SIGINT
    stop_grace_period: 30s
    healthcheck: {test: "%[1]s/pg_isready -h 127.0.0.1 -U wiki -d postgres", interval: 1s, retries: 120}
    labels: *fn
  app:
    <<: *shared
    user: "0"
    entrypoint: [/usr/bin/python3, /project/wiki.py]
    environment: {PATH: "%[1]s"}
    depends_on: {db: {condition: service_healthy}}
    labels: {<<: *fn, SlimFaas/Host: ` + siteHost + `, SlimFaas/Port: "8080", SlimFaas/DependsOn: db}
volumes: {db: {}}
`

// startWiki starts a project that claims siteHost.
func startWiki(t *testing.T, name string) composeProject {
	t.Helper()
	installations, _ := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if len(installations) == 0 {
		skipUnlessCI(t, "Debian's postgresql is not installed")
	}
	program, err := os.ReadFile("testdata/wiki.py")
	if err != nil {
		t.Fatal(err)
	}
	p := newProject(t, name)
	p.writeFile("wiki.py", string(program))
	p.apply(hostProgramsHeader + fmt.Sprintf(wikiProject, filepath.Dir(installations[len(installations)-1])))
	return p
}

// addedRows returns the rows whose insertion the wiki has confirmed.
func addedRows(visits []visit) (rows []string) {
	for _, v := range visits {
		if v.status == http.StatusOK {
			rows = append(rows, strings.TrimSpace(v.body))
		}
	}
	return rows
}

// await waits until a visit has ended with a status and a text, among those that end from now on.
func (v *visitor) await(t *testing.T, status int, text string) {
	t.Helper()
	v.mu.Lock()
	earlier := len(v.visits)
	v.mu.Unlock()
	eventually(t, fmt.Sprintf("a visitor gets %d with %q", status, text), func() error {
		v.mu.Lock()
		defer v.mu.Unlock()
		isWanted := func(got visit) bool { return got.status == status && strings.Contains(got.body, text) }
		if !slices.ContainsFunc(v.visits[earlier:], isWanted) {
			return fmt.Errorf("the last visits are %v", v.visits[max(earlier, len(v.visits)-3):])
		}
		return nil
	})
}

// expectRows checks that the wiki has all of want.
func expectRows(t *testing.T, when string, want []string) {
	t.Helper()
	awaitSite(t, http.StatusOK, "")
	got := strings.Fields(visitOnce(t.Context(), siteURL).body)
	missing := slices.DeleteFunc(slices.Clone(want), func(row string) bool { return slices.Contains(got, row) })
	if len(missing) > 0 || len(want) == 0 {
		t.Fatalf("%s, %d of %d rows are missing, want none of at least one", when, len(missing), len(want))
	}
	t.Logf("figure %s: all %d rows", when, len(want))
}

// A sleeping copy of the project claims the same host name.
func TestBackupAndRestoreUnderVisitors(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessOwnEngine(t)
	archive := filepath.Join(t.TempDir(), "debian.tar")
	runCommand(t, "", "../standin.sh", archive, "tar")
	docker(t, "import", "--change", "ENV PATH=/usr/bin:/bin", archive, "debian")
	t.Cleanup(func() { docker(t, "rmi", "debian") })
	recipes := docpage.Blocks(t, "../../../docs/guides/home-server.md", "## Back up and restore a volume", "sh")
	backup, restore := recipes[0], recipes[1]

	startOnProxyNetwork(t)
	wiki := startWiki(t, "wiki")
	awaitSite(t, http.StatusOK, "")
	copied := startWiki(t, "copy")
	for _, service := range []string{"app", "db"} {
		putToSleep(t, service+".copy", copied.containerOf(service))
	}
	addRowsDuring := func(action func(*visitor)) []string {
		t.Helper()
		v := startVisitor(t, siteURL+"add")
		for range 3 {
			v.await(t, http.StatusOK, "")
		}
		action(v)
		v.await(t, http.StatusOK, "")
		return addedRows(v.finish())
	}
	inBackup := addRowsDuring(func(*visitor) {})
	later := addRowsDuring(func(*visitor) { runDocumentedCommands(t, wiki.dir, backup) })
	expectRows(t, "after the backup", slices.Concat(inBackup, later))

	addRowsDuring(func(*visitor) { runDocumentedCommands(t, wiki.dir, restore) })
	expectRows(t, "after the restore", inBackup)
	if got := visitOnce(t.Context(), siteURL).body; strings.Contains(got, later[len(later)-1]) {
		t.Error("a row from after the backup is still there, want it replaced")
	}

	addRowsDuring(func(v *visitor) {
		wiki.compose("stop")
		docker(t, "run", "--rm", "-v", "wiki_db:/volume", "debian", "find", "/volume", "-mindepth", "1", "-delete")
		_, _, header := sendRequest(t, http.MethodPost, "/async-function/app/add")
		v.await(t, http.StatusServiceUnavailable, "app was stopped manually")
		awaitOutput(t, "ls db", "it was stopped manually", true)
		awaitOutput(t, "doctor", "db was stopped manually", true)
		if files := docker(t, "run", "--rm", "-v", "wiki_db:/volume", "debian", "find", "/volume"); files != "/volume" {
			t.Fatalf("the emptied volume has %s, want no database to start on it", files)
		}
		runDocumentedCommands(t, wiki.dir, strings.Replace(restore, "docker compose down\n", "", 1))
		awaitOutput(t, "calls "+header.Get("SlimFaas-Element-Id"), "Succeeded", true)
	})
	expectRows(t, "after a restore with compose stop", inBackup)
	if running := copied.runningServices(); len(running) > 0 {
		t.Errorf("the copy's services %q run, want none", running)
	}
}
