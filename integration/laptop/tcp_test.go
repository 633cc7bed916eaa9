package laptop

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// These tests connect real clients, unchanged and without retries, to real servers that are asleep.

func isFullRun() bool { return os.Getenv("SLIMFAAS_FULL") != "" }

// upWithTCPServer runs one function behind a TCP port, waits until it sleeps, and returns that port. keys are
// further keys of the function, in YAML's flow style.
func upWithTCPServer(t *testing.T, dir, command, keys string, idleSeconds int) (up *Up, port string) {
	t.Helper()
	port = strconv.Itoa(unusedPort(t))
	writeFile(t, dir, "slimfaas.local.yaml", fmt.Sprintf(`functions:
  server: {command: %q, shutdown: {timeoutSeconds: 60}, %s
    annotations: {SlimFaas/Listen: %s/tcp, SlimFaas/TimeoutSecondBeforeSetReplicasMin: %d}}
`, "exec "+command, keys, port, idleSeconds))
	up = Machine{}.Up(t, dir)
	if want := "tcp://127.0.0.1:" + port; up.URL != want {
		t.Fatalf("got the address %s, want %s", up.URL, want)
	}
	up.WaitUntilAsleep(waitTimeout)
	return up, port
}

// runClient runs a command once in dir and returns its output. up, if not nil, is quoted if the command fails.
func runClient(t *testing.T, up *Up, dir string, argv ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		if up != nil {
			t.Log(up.Output())
		}
		t.Fatalf("command %q failed: %v\n%s", argv, err, out)
	}
	return strings.TrimSpace(string(out))
}

func TestPsqlWakesPostgreSQL(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "psql", "pg_isready")
	idleSeconds, querySeconds, rows := 1, 3, 100_000
	if isFullRun() {
		idleSeconds = 5
		querySeconds = 60
		rows = 3_000_000
	}
	dir := writeApp(t, "postgres", nil)
	up, port := upWithTCPServer(t, dir, harness.NewPostgres(t)+" -h 127.0.0.1 -p {port}",
		`health: {command: [pg_isready, -h, 127.0.0.1, -U, postgres, -p, "{port}"], timeoutSeconds: 30},`, idleSeconds)
	psql := func(sql string) string {
		return runClient(t, up, dir, "psql", "-XqAt", "-h", "127.0.0.1", "-p", port, "-U", "postgres", "-c", sql)
	}
	// A query also survives the start of a shutdown, so it reads the server's state, which would be "stopping".
	got := psql(fmt.Sprintf("select pg_read_file('postmaster.pid') from pg_sleep(%d)", querySeconds))
	if !strings.HasSuffix(got, "\nready") {
		t.Errorf("the server was stopped during a query: %s", got)
	}
	up.WaitUntilAsleep(waitTimeout)

	// The session that writes the rows stays open until the kill, so that the server cannot go to sleep cleanly first.
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	defer cancel()
	session := exec.CommandContext(ctx, "psql", "-XqAt", "-h", "127.0.0.1", "-p", port, "-U", "postgres")
	input, output := startWithPipes(t, session)
	fmt.Fprintf(input, "create table n as select generate_series(1, %d);\n"+
		"select split_part(pg_read_file('postmaster.pid'), E'\\n', 1);\n", rows)
	var pid int
	if _, err := fmt.Fscan(output, &pid); err != nil || pid <= 1 {
		t.Fatalf("reading the server's pid: %d, %v", pid, err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	up.awaitOutput("is down: killed")
	if got := psql("select count(*) from n"); got != strconv.Itoa(rows) {
		t.Errorf("after the recovery there are %s rows, want %d", got, rows)
	}
	up.awaitOutput("automatic recovery in progress")
}

// startWithPipes starts a command that runs until the test ends.
func startWithPipes(t *testing.T, cmd *exec.Cmd) (input io.Writer, output *bufio.Reader) {
	t.Helper()
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
	return stdin, bufio.NewReader(stdout)
}

func TestRedisCLIWakesRedis(t *testing.T) {
	harness.LimitedParallel(t)
	requirePrograms(t, "redis-server", "redis-cli")
	// While Redis loads its dump, it accepts connections and refuses commands. The flags make a small dump slow.
	keys, flags := 1000, " --key-load-delay 500 --loading-process-events-interval-bytes 1024"
	if isFullRun() {
		keys = 3_000_000
		flags = ""
	}
	dir := writeApp(t, "redis", nil)
	up, port := upWithTCPServer(t, dir, "redis-server --bind 127.0.0.1 --port {port}"+flags,
		`health: {command: [redis-cli, -e, -p, "{port}", dbsize], timeoutSeconds: 30},`, 1)
	redis := func(words ...string) string {
		return runClient(t, up, dir, append([]string{"redis-cli", "-e", "-p", port}, words...)...)
	}
	redis("eval", "for i = 1, ARGV[1] do redis.call('set', 'key' .. i, i) end", "0", strconv.Itoa(keys))
	up.WaitUntilAsleep(waitTimeout)
	if got := redis("dbsize"); got != strconv.Itoa(keys) {
		t.Errorf("got %s keys, want %d", got, keys)
	}
	up.WaitUntilAsleep(waitTimeout)

	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	_, output := startWithPipes(t, exec.CommandContext(ctx, "redis-cli", "-p", port, "subscribe", "news"))
	expectReply := func(want ...string) {
		t.Helper()
		got := make([]string, 3)
		if _, err := fmt.Fscan(output, &got[0], &got[1], &got[2]); err != nil || !slices.Equal(got, want) {
			t.Fatalf("the subscriber got %q (%v), want %q", got, err, want)
		}
	}
	expectReply("subscribe", "news", "1")
	redis("publish", "news", "hello")
	expectReply("message", "news", "hello")
	cancel()
	up.WaitUntilAsleep(waitTimeout)
}

// currentUserForFullRun returns the user's name. It skips the test unless this is a full run, because CI does not
// install the programs.
func currentUserForFullRun(t *testing.T, programs ...string) string {
	t.Helper()
	if !isFullRun() {
		t.Skip("set SLIMFAAS_FULL=1")
	}
	requirePrograms(t, programs...)
	current, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	return current.Username
}

// In the MySQL protocol, the server speaks first.
func TestMariaDBClientWakesMariaDB(t *testing.T) {
	harness.LimitedParallel(t)
	userName := currentUserForFullRun(t, "mariadb", "mariadb-install-db", "/usr/sbin/mariadbd")
	dir := writeApp(t, "mariadb", nil)
	flags := []string{"--no-defaults", "--user=" + userName, "--datadir=" + filepath.Join(dir, "data")}
	runClient(t, nil, dir, slices.Concat([]string{"mariadb-install-db"}, flags,
		[]string{"--auth-root-authentication-method=normal"})...)
	up, port := upWithTCPServer(t, dir,
		"/usr/sbin/mariadbd "+strings.Join(flags, " ")+" --socket=socket --bind-address=127.0.0.1 --port={port}", "", 1)
	query := func(sql string) string {
		return runClient(t, up, dir, "mariadb", "--no-defaults", "-h", "127.0.0.1", "-P", port, "-u", "root", "-Ne", sql)
	}
	query("create database shop; create table shop.n as select 42 as n")
	up.WaitUntilAsleep(waitTimeout)
	if got := query("select n from shop.n"); got != "42" {
		t.Errorf("got %q, want 42", got)
	}
}

func TestSSHClientWakesSSHD(t *testing.T) {
	harness.LimitedParallel(t)
	userName := currentUserForFullRun(t, "ssh", "ssh-keygen", "git", "/usr/sbin/sshd")
	if os.Geteuid() == 0 { // sshd requires this directory, which its system service would create
		if err := os.MkdirAll("/run/sshd", 0o755); err != nil {
			t.Fatal(err)
		}
	}
	dir := writeApp(t, "ssh", map[string]string{"origin/README": "cloned"})
	runClient(t, nil, dir, "sh", "-ec", `for key in host client; do ssh-keygen -qt ed25519 -N "" -f $key; done
		cd origin; git init -q; git add .; git -c user.name=test -c user.email=test@example.com commit -qm first`)
	writeFile(t, dir, "sshd_config", fmt.Sprintf(
		"ListenAddress 127.0.0.1\nHostKey %[1]s/host\nAuthorizedKeysFile %[1]s/client.pub\n"+
			"PasswordAuthentication no\nStrictModes no\nPidFile none\n", dir))
	up, port := upWithTCPServer(t, dir, "/usr/sbin/sshd -D -e -p {port} -f "+dir+"/sshd_config", "", 1)
	ssh := "ssh -F none -i " + dir + "/client -p " + port + " -o BatchMode=yes -o IdentitiesOnly=yes -o LogLevel=error" +
		" -o StrictHostKeyChecking=accept-new -o UserKnownHostsFile=" + dir + "/known_hosts"
	remote := userName + "@127.0.0.1"
	if got := runClient(t, up, dir, "sh", "-c", "echo hello | "+ssh+" "+remote+" tr a-z A-Z"); got != "HELLO" {
		t.Errorf("got %q, want HELLO", got)
	}
	up.WaitUntilAsleep(waitTimeout)
	runClient(t, up, dir, "git", "-c", "core.sshCommand="+ssh, "clone", "-q", remote+":"+dir+"/origin", "copy")
	if got := runClient(t, nil, dir, "cat", "copy/README"); got != "cloned" {
		t.Errorf("the clone has %q", got)
	}
	up.WaitUntilAsleep(waitTimeout)
}
