package laptop

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// celeryTasks gives its worker one task, which ends a second after the shutdown has begun.
const celeryTasks = `import os, time
from celery import Celery, signals
app = Celery('tasks', broker='memory://')
@app.task
def work():
    print('task begun')
    while not os.path.exists('stopping'): time.sleep(0.05)
    time.sleep(1)
    print('task finished')
@signals.worker_ready.connect
def ready(**_): work.delay()
@signals.worker_shutting_down.connect
def stopping(**_): open('stopping', 'w').close()
`

// gunicornApp is also its own configuration. Each worker has a child that it needs until it exits.
const gunicornApp = `import subprocess
def app(environ, respond): respond('200 OK', []); return [b'ok']
def post_worker_init(worker):
    worker.helper = subprocess.Popen(['cat'], stdin=subprocess.PIPE)
    worker.log.info('helper started')
def worker_exit(server, worker):
    if hasattr(worker, 'helper'):
        worker.helper.communicate()
        worker.log.info('helper ended with %d', worker.helper.returncode)
`

func TestServersSleepAsIfSignaledDirectly(t *testing.T) {
	harness.LimitedParallel(t)
	for _, c := range []struct {
		program, args, ready string
		ending               string // matches the output that tells how the server ended
		want                 []string
	}{
		{
			"celery", "-A tasks worker -c 1 -l info", "task begun",
			`task finished|succeeded in|WorkerLostError|Cold shutdown`, []string{"task finished", "succeeded in"},
		},
		{
			"gunicorn", "-c web.py -b 127.0.0.1:$PORT web:app", "helper started",
			`Handling signal: term|helper ended with \S+|Shutting down`,
			[]string{"Handling signal: term", "helper ended with 0", "Shutting down"},
		},
		{
			"postgres", "-h 127.0.0.1 -p $PORT", "ready to accept connections",
			`\w+ shutdown request|terminated by signal|abnormal|system is shut down`,
			[]string{"smart shutdown request", "system is shut down"},
		},
	} {
		t.Run(c.program, func(t *testing.T) {
			if c.program != "gunicorn" && !isFullRun() {
				t.Skip("needs SLIMFAAS_FULL=1")
			}
			command := c.program + " " + c.args
			if c.program == "postgres" {
				command = harness.NewPostgres(t) + " " + c.args
			} else {
				requirePrograms(t, c.program)
				path, _ := exec.LookPath(c.program) // Debian's celery takes the first Python in PATH, but needs Debian's
				command = `env PATH="` + filepath.Dir(path) + `:$PATH" ` + command
			}
			files := map[string]string{"tasks.py": celeryTasks, "web.py": gunicornApp, "slimfaas.local.yaml": fmt.Sprintf(`
functions:
  server:
    command: %s
    health: {none: true}
    shutdown: {timeoutSeconds: 600}
    annotations: {SlimFaas/Listen: %d/tcp}
`, command, unusedPort(t))}
			direct := runAndSignal(t, writeApp(t, "direct", files), command, c.ready)
			up := Machine{}.Up(t, writeApp(t, "server", files))
			up.runCLI("wake", up.Name)
			up.awaitOutput(c.ready)
			up.Sleep()
			up.awaitOutput(c.want[len(c.want)-1])
			for how, output := range map[string]string{"signaled directly": direct, "asleep": up.Output()} {
				if got := regexp.MustCompile(c.ending).FindAllString(output, -1); !slices.Equal(got, c.want) {
					t.Errorf("%s: got %q, want %q:\n%s", how, got, c.want, output)
				}
			}
		})
	}
}

// runAndSignal runs a server until it prints ready, sends SIGTERM to its main process, and returns its output.
func runAndSignal(t *testing.T, dir, command, ready string) string {
	t.Helper()
	log, err := os.Create(filepath.Join(dir, "events.log"))
	harness.Must(t, err)
	defer log.Close()
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "exec "+command)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), fmt.Sprint("PORT=", unusedPort(t)))
	cmd.Stdout = log
	cmd.Stderr = log
	harness.Must(t, cmd.Start())
	wasReady := waitUntil(2*waitTimeout, func() bool { return strings.Contains(readEventLog(dir), ready) })
	harness.Must(t, cmd.Process.Signal(syscall.SIGTERM))
	if err := cmd.Wait(); err != nil {
		t.Fatalf("%s ended with %v after SIGTERM, want exit status 0 (ready: %t)\n%s",
			command, err, wasReady, readEventLog(dir))
	}
	if !wasReady {
		t.Fatalf("%s did not log %q within %v\n%s", command, ready, 2*waitTimeout, readEventLog(dir))
	}
	return readEventLog(dir)
}
