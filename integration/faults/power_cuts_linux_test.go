package faults

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// A power cut loses no confirmed call, message, value or file, and the next start needs no repair. In a full run, a
// single node, three nodes or their leader lose power 29 times under load.
func TestChaosPowerCuts(t *testing.T) {
	harness.LimitedParallel(t)
	chaos := harness.NewChaos(t)
	t.Run("single", func(t *testing.T) { testStackLosesPower(t, chaos, 1, chaos.ChooseSize(1, 13)) })
	if chaos.IsFullSize {
		t.Run("three", func(t *testing.T) { testStackLosesPower(t, chaos, 3, chaos.ChooseSize(1, 8)) })
		t.Run("leader", func(t *testing.T) { testLeaderLosesPower(t, chaos) })
	}
}

func testStackLosesPower(t *testing.T, chaos harness.Chaos, nodeCount, cuts int) {
	disk := mountJournaledDisk(t, shortTempDir(t))
	k := newItemChecker(t, cluster.Options{State: disk.dir, Queues: nodeCount, NoRestart: true})
	disk.run("sync", "-f", disk.dir) // the manifest
	k.startStack()
	checkPowerCuts(k, chaos, cuts, func() {
		harness.KillAll(t, k.c, k.c.Names("")...)
		k.c.Stop(syscall.SIGKILL)
		disk.cutPower()
	}, k.c.Run)
	if content, err := os.ReadFile(filepath.Join(disk.dir, ".gitignore")); !strings.HasSuffix(string(content), "*\n") {
		t.Errorf(".gitignore has %q: %v", content, err)
	}
}

func testLeaderLosesPower(t *testing.T, chaos harness.Chaos) {
	stateDir := shortTempDir(t)
	disk := mountJournaledDisk(t, filepath.Join(stateDir, "queue-0"))
	k := newItemChecker(t, cluster.Options{State: stateDir, NoRestart: true})
	k.startStack()
	node := takeOverQueueNodes(t, k.c)[0]
	lead := func() { k.c.Eventually(time.Minute, "queue-0 leads", node.becomeLeader) }
	lead()
	checkPowerCuts(k, chaos, chaos.ChooseSize(1, 8), func() {
		node.stop(syscall.SIGKILL)
		disk.cutPower()
	}, func() {
		node.start()
		lead()
	})
}

// checkPowerCuts repeatedly calls cut under load, calls restart, and looks for every confirmed item.
func checkPowerCuts(k *itemChecker, chaos harness.Chaos, cuts int, cut, restart func()) {
	var confirmed []storedItem
	for round := 1; round <= cuts; round++ {
		checkedCount := len(confirmed)
		ctx, stopWriters := context.WithCancel(k.t.Context())
		var writers sync.WaitGroup
		items := make(chan storedItem, 1000)
		for _, route := range itemRoutes {
			writers.Go(func() {
				for i := 0; ctx.Err() == nil && len(items) < cap(items)-len(itemRoutes); i++ {
					size := 40 << (i % 8)
					if i%50 == 5 {
						size = 900_000
					}
					if item, err := k.store(route, size); err == nil {
						items <- item
					}
				}
			})
		}
		for range 40 + chaos.IntN(chaos.ChooseSize(40, 400)) {
			confirmed = append(confirmed, harness.Receive(k.t, items))
		}
		cut()
		stopWriters()
		writers.Wait()
		close(items)
		for item := range items {
			confirmed = append(confirmed, item)
		}
		restart()
		missing := confirmed[checkedCount:]
		if round == cuts {
			missing = confirmed
		}
		k.c.Eventually(time.Minute, "every confirmed item is there", func() error {
			if missing = k.missing(missing); len(missing) > 0 {
				return fmt.Errorf("%d are missing, such as %s", len(missing), missing[0])
			}
			return nil
		})
	}
	k.t.Logf("figure %d power cuts lost none of %d confirmed writes", cuts, len(confirmed))
}

func shortTempDir(t *testing.T) string {
	//nolint:usetesting // t.TempDir is too long for a socket path (107 bytes)
	dir, err := os.MkdirTemp("", "slimfaas-test-")
	harness.Must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

// journaledDisk is an ext4 file system in an image file.
type journaledDisk struct {
	t          *testing.T
	image, dir string
}

func mountJournaledDisk(t *testing.T, dir string) journaledDisk {
	testkit.NeedRoot(t, "mkfs.ext4", "mount", "umount")
	d := journaledDisk{t: t, image: filepath.Join(t.TempDir(), "disk"), dir: dir}
	harness.Must(t, os.MkdirAll(dir, 0o700))
	d.run("mkfs.ext4", "-q", "-F", d.image, "4G")
	if out, err := exec.Command("mount", "-o", "loop", d.image, dir).CombinedOutput(); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatalf("mount: %s", out)
		}
		t.Skipf("this machine mounts no loop devices: %s", out)
	}
	t.Cleanup(d.unmount)
	harness.Must(t, os.Remove(filepath.Join(dir, "lost+found")))
	return d
}

func (d journaledDisk) run(name string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
}

// unmount retries until killed processes have closed their files.
func (d journaledDisk) unmount() {
	harness.Must(d.t, cluster.Await(context.Background(), 10*time.Second, func() error { return unix.Unmount(d.dir, 0) }))
}

// cutPower discards everything that has not reached the disk, and mounts the file system again.
func (d journaledDisk) cutPower() {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, EXT4_GOING_FLAGS_NOLOGFLUSH
	d.run("mountpoint", d.dir)                 // never shut down the file system around it
	control, err := os.Create(filepath.Join(d.dir, "unsynced"))
	harness.Must(d.t, err)
	_, err = control.WriteString("must be lost")
	harness.Must(d.t, err)
	harness.Must(d.t, unix.IoctlSetPointerInt(int(control.Fd()), shutdown, noLogFlush))
	_ = control.Close()
	d.unmount()
	// A mount namespace that another process created meanwhile keeps the old mount alive until its directory is removed.
	harness.Must(d.t, os.Remove(d.dir))
	harness.Must(d.t, os.Mkdir(d.dir, 0o700))
	d.run("mount", "-o", "loop", d.image, d.dir)
	if content, _ := os.ReadFile(control.Name()); len(content) > 0 {
		d.t.Error("an unsynced write survived, so this was no power cut")
	}
}
