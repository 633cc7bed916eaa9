package snippets

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

const (
	// homeVariable makes the test binary act as the init process of a page's namespaces. It holds the directory
	// that becomes /home/you.
	homeVariable = "SLIMFAAS_TEST_MANUAL_HOME"
	// deniedPrefix begins the only line of a shell that the host has not allowed to start.
	deniedPrefix  = "denied: "
	pageTimeout   = 4 * time.Minute
	retryTimeout  = time.Minute
	retryInterval = 500 * time.Millisecond
)

func TestMain(m *testing.M) {
	if home := os.Getenv(homeVariable); home != "" {
		err := execShell(home)
		if errors.Is(err, os.ErrPermission) {
			fmt.Print(deniedPrefix)
		}
		fmt.Printf("%q\n", err)
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// execShell prepares the new namespaces and replaces this process with a shell. It returns only on failure.
func execShell(home string) error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	loopback, loopbackErr := unix.NewIfreq("lo")
	if err := errors.Join(err, loopbackErr); err != nil {
		return err
	}
	loopback.SetUint16(unix.IFF_UP)
	// The programs may be below /home, which the next mounts hide, so they are mounted in the new home first.
	if err := errors.Join(
		unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, loopback),
		unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""),
		unix.Mount("proc", "/proc", "proc", 0, ""),
		unix.Mount(cluster.Bin(), filepath.Join(home, "you/bin"), "", unix.MS_BIND, ""),
		unix.Mount(repositoryRoot, filepath.Join(home, "you/clone"), "", unix.MS_BIND, ""),
		unix.Mount(home, "/home", "", unix.MS_BIND|unix.MS_REC, ""),
		os.Chdir("/home/you/shop"),
	); err != nil {
		return err
	}
	// Stacks reserve their ports with lock files in TMPDIR, so each network namespace needs its own.
	return unix.Exec("/bin/bash", []string{"bash"}, []string{
		"HOME=/home/you", "TMPDIR=/home", "LANG=C.UTF-8", "TZ=UTC", "PATH=/home/you/bin:" + os.Getenv("PATH"),
	})
}

// shell is a running bash that executes one command at a time.
type shell struct {
	home   string // /home/you, as seen from outside
	stdin  io.Writer
	stdout *bufio.Reader
}

func startShell(t *testing.T) *shell {
	t.Helper()
	homes := t.TempDir()
	s := &shell{home: filepath.Join(homes, "you")}
	if err := errors.Join(
		os.MkdirAll(filepath.Join(s.home, "shop"), 0o755), os.MkdirAll(filepath.Join(s.home, "bin"), 0o755),
		os.MkdirAll(filepath.Join(s.home, "clone"), 0o755),
		// On a terminal, curl shows no progress either.
		os.WriteFile(filepath.Join(s.home, ".curlrc"), []byte("no-progress-meter\n"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), pageTimeout)
	process := exec.CommandContext(ctx, os.Args[0])
	process.Env = append(os.Environ(), homeVariable+"="+homes)
	process.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID | unix.CLONE_NEWNS}
	if os.Getuid() != 0 {
		process.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		process.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		process.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	stdin, stdinErr := process.StdinPipe()
	stdout, stdoutErr := process.StdoutPipe()
	if err := errors.Join(stdinErr, stdoutErr); err != nil {
		t.Fatal(err)
	}
	err := process.Start()
	t.Cleanup(func() {
		cancel() // killing the namespace's first process kills all the others
		_ = process.Wait()
	})
	if errors.Is(err, os.ErrPermission) || errors.Is(err, syscall.ENOSPC) { // ENOSPC: user.max_user_namespaces is 0
		t.Skipf("this host forbids new namespaces: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	s.stdin, s.stdout = stdin, bufio.NewReader(stdout)
	fmt.Fprintln(stdin, "echo started")
	line, err := s.stdout.ReadString('\n')
	if cause, isDenied := strings.CutPrefix(strings.TrimSpace(line), deniedPrefix); isDenied {
		t.Skipf("this host forbids mounts in a user namespace (%s). On Ubuntu, allow them with: "+
			"sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0", cause)
	}
	if line != "started\n" {
		t.Fatalf("the shell did not start: %s%v", line, err)
	}
	return s
}

// run executes a command, and returns its output and whether it succeeded.
func (s *shell) run(t *testing.T, text string) (output string, succeeded bool) {
	t.Helper()
	// The output goes to a new file, because a process in the background may keep the previous one open.
	fmt.Fprintf(s.stdin, "rm -f ~/.output; { %s\n} >~/.output 2>&1 </dev/null; echo $?\n", text)
	status, err := s.stdout.ReadString('\n')
	content, readErr := os.ReadFile(filepath.Join(s.home, ".output"))
	if err := errors.Join(err, readErr); err != nil {
		t.Fatalf("reading the result of %q from the shell: %v\nexit status %q, output:\n%s", text, err, status, content)
	}
	return string(content), status == "0\n"
}

func (s *shell) saveFile(t *testing.T, name, content string) {
	t.Helper()
	workingDir, _ := s.run(t, "pwd")
	path := filepath.Join(s.home, strings.TrimPrefix(strings.TrimSpace(workingDir), "/home/you"), name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// check runs a command, again and again if retry is set, until it has the result that the page shows.
func (s *shell) check(t *testing.T, page string, c command, retry bool) {
	t.Helper()
	ticker := time.NewTicker(retryInterval)
	defer ticker.Stop()
	for deadline := time.Now().Add(retryTimeout); ; <-ticker.C {
		output, succeeded := s.run(t, c.text)
		if normalize(c.want) == "" && succeeded || normalize(c.want) != "" && outputMatches(c.want, output) {
			t.Logf("$ %s\n%s", c.text, output)
			return
		}
		if !retry || time.Now().After(deadline) {
			t.Errorf("%s:%d: $ %s\nthe page shows:\n%s\nthe command printed:\n%s", page, c.line, c.text, c.want, output)
			return
		}
	}
}

// skipUnlessInstalled skips a page whose examples need a program that is missing.
func skipUnlessInstalled(t *testing.T, blocks []block) {
	t.Helper()
	for _, program := range []string{"curl", "node", "redis-server", "openssl", "jq"} {
		isUsed := slices.ContainsFunc(blocks, func(b block) bool { return strings.Contains(b.text, program+" ") })
		if _, err := exec.LookPath(program); err != nil && isUsed {
			t.Skipf("%s is not installed", program)
		}
	}
}

func TestCommandsPrintWhatThePagesShow(t *testing.T) {
	for _, page := range listPages(t) {
		blocks := readBlocks(t, page)
		if !slices.ContainsFunc(blocks, func(b block) bool { return b.language == "console" }) {
			continue
		}
		t.Run(testName(page), func(t *testing.T) {
			skipUnlessInstalled(t, blocks)
			harness.LimitedParallel(t)
			s := startShell(t)
			for _, b := range blocks {
				if name := b.fileName(); name != "" {
					s.saveFile(t, name, b.text)
				} else if b.language == "console" {
					for _, c := range parseCommands(b) {
						// After a failure, waiting for later results would only take time.
						s.check(t, page, c, slices.Contains(b.options, "retry") && !t.Failed())
					}
				}
			}
		})
	}
}
