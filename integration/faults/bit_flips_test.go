package faults

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/integration/internal/docpage"
	"github.com/slimfaas/slimfaas/integration/internal/harness"
)

// Each round flips one bit in a node's files and follows the printed advice. No wrong byte may be delivered, and no bad
// backup may verify. Three nodes lose nothing, and a single node no more than it reports. A full run has 200 rounds on
// one node and on three.
func TestChaosBitFlips(t *testing.T) {
	harness.LimitedParallel(t)
	for name, nodeCount := range map[string]int{"single": 1, "three": 3} {
		t.Run(name, func(t *testing.T) {
			f := &bitFlipper{chaos: harness.NewChaos(t), outcomes: map[string]int{}}
			f.itemChecker = newItemChecker(t, cluster.Options{
				Queues:    nodeCount,
				NoRestart: true,
				Env:       []string{"QUEUE_DISK_BALLAST_BYTES=0"},
			})
			f.startStack()
			f.nodes = takeOverQueueNodes(t, f.c)
			f.victim = f.nodes[0]
			f.backUp()
			for round := 1; round <= f.chaos.ChooseSize(1, 200) && !t.Failed(); round++ {
				f.runRound(round)
			}
			t.Logf("figure %v", f.outcomes)
		})
	}
}

var (
	advisedCommand = regexp.MustCompile("`((?:QUEUE_\\w+=\\S+ )*queue (?:rejoin|backup|restore) [^`]+)`")
	stateHash      = regexp.MustCompile(`state after entry \d+, hash \w+`)
	lostPayload    = regexp.MustCompile(`LOST: the content|marked a damaged payload as lost`)
)

type bitFlipper struct {
	*itemChecker
	chaos    harness.Chaos
	nodes    []*queueProcess
	outcomes map[string]int

	items         []storedItem // all that must be there, oldest first
	backedUpCount int          // how many of them queue.backup has

	// These describe the current round.
	victim        *queueProcess
	logOffset     int
	salvageOutput string
	wasRepaired   bool
}

func (f *bitFlipper) runRound(round int) {
	f.isBusy.Store(true)
	f.storeItems(40, 3000)
	if f.chaos.IntN(2) == 0 {
		f.backUp() // also moves the payloads from the log to the state file
	}
	f.storeItems(600)

	f.victim = f.nodes[f.chaos.IntN(len(f.nodes))]
	f.logOffset = len(f.c.Log(f.victim.name))
	f.salvageOutput = ""
	f.wasRepaired = false
	f.victim.stop(syscall.SIGTERM)
	before := f.victim.mustShell("queue inspect")
	f.t.Logf("round %d: %s: %s", round, f.victim.name, f.flipBit(f.chooseFile()))
	f.outcomes["flips"]++
	if after, err := f.victim.shell("queue inspect"); err != nil {
		f.outcomes["found by inspect"]++
	} else if stateHash.FindString(after) != stateHash.FindString(before) {
		f.t.Errorf("inspect accepts a changed state:\n%s\n%s", before, after)
	}
	f.victim.start()
	f.await("the damaged node leads", f.victim.becomeLeader) // only a leader serves its own copy

	// Either a backup or the reads meet the damage first.
	if round%2 == 0 {
		f.checkBackup()
	}
	if round%8 == 0 {
		f.restoreAllNodes()
	}
	f.checkItems()
	f.checkBackup()
	f.deleteOldData()
}

func (f *bitFlipper) storeItems(sizes ...int) {
	for _, route := range itemRoutes {
		for _, size := range sizes {
			f.await("an item is stored", func() error {
				item, err := f.store(route, size)
				if err == nil {
					f.items = append(f.items, item)
				}
				return err
			})
		}
	}
}

// chooseFile returns one of the victim's files. The log and the state are more likely than the small ones.
func (f *bitFlipper) chooseFile() string {
	var paths []string
	for _, pattern := range []string{"*", "log/*", "log/*", "state/*", "state/*", "state/*", "state/*"} {
		matches, _ := filepath.Glob(filepath.Join(nodeDir(f.c, f.victim.name), pattern))
		for _, path := range matches {
			if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
				paths = append(paths, path)
			}
		}
	}
	return paths[f.chaos.IntN(len(paths))]
}

// flipBit flips a random bit. It avoids long runs of zeros, because most of a file is reserved space.
func (f *bitFlipper) flipBit(path string) (description string) {
	content, err := os.ReadFile(path)
	harness.Must(f.t, err)
	var offset int
	for range 1_000_000 {
		offset = f.chaos.IntN(len(content))
		if len(bytes.Trim(content[offset:min(offset+16, len(content))], "\x00")) > 0 {
			break
		}
	}
	bit := f.chaos.IntN(8)
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	harness.Must(f.t, err)
	defer file.Close()
	_, err = file.WriteAt([]byte{content[offset] ^ 1<<bit}, int64(offset))
	harness.Must(f.t, err)
	return fmt.Sprintf("bit %d of byte %d in %s", bit, offset, filepath.Base(path))
}

// await waits for a condition, and follows the victim's advice if it stops meanwhile.
func (f *bitFlipper) await(description string, check func() error) {
	f.t.Helper()
	f.c.Eventually(time.Minute, description, func() error {
		for _, node := range f.nodes {
			if !node.hasExited() {
				continue
			}
			output := f.c.Log(node.name)[node.logOffset:]
			if node != f.victim || f.wasRepaired {
				f.t.Fatalf("%s stopped although it is not damaged:\n%s", node.name, output)
			}
			f.followAdvice(output)
			f.wasRepaired = true
			node.start()
		}
		return check()
	})
}

func (f *bitFlipper) followAdvice(output string) {
	var commands []string
	for _, match := range advisedCommand.FindAllStringSubmatch(output, -1) {
		if !slices.Contains(commands, match[1]) {
			commands = append(commands, match[1])
		}
	}
	if len(commands) == 0 {
		f.t.Fatalf("%s stopped without advice:\n%.5000s", f.victim.name, output)
	}
	f.outcomes["stopped with advice"]++
	for _, command := range commands {
		if before, _, found := strings.Cut(command, "<installation ID"); found {
			status, _ := f.victim.shell("queue status --json") // fails because a node is down
			command = before + regexp.MustCompile(`"Installation": ?"(.+?)"`).FindStringSubmatch(status)[1]
		}
		out, err := f.victim.shell(command)
		f.t.Logf("$ %s\n%s", command, out)
		if err != nil && len(f.nodes) == 1 && strings.Contains(out, "restore an earlier backup") {
			f.outcomes["needed an earlier backup"]++
			f.victim.mustShell("queue restore --move-aside queue.backup")
			f.items = f.items[:f.backedUpCount]
			return
		}
		harness.Must(f.t, err)
		f.salvageOutput += out
	}
}

// checkLoss returns an error if more items are missing than may be. One bit can damage only one payload.
func (f *bitFlipper) checkLoss(missing []storedItem) error {
	isReported := lostPayload.MatchString(f.salvageOutput + f.c.Log(f.victim.name)[f.logOffset:])
	if len(missing) == 0 || (len(f.nodes) == 1 && len(missing) == 1 && isReported) {
		return nil
	}
	return fmt.Errorf("missing: %v", missing)
}

func (f *bitFlipper) checkItems() {
	f.isBusy.Store(false)
	missing := slices.Clone(f.items)
	f.await("all items are read or delivered", func() error {
		missing = f.missing(slices.DeleteFunc(missing, func(i storedItem) bool { return !slices.Contains(f.items, i) }))
		return f.checkLoss(missing)
	})
	f.outcomes["items reported as lost"] += len(missing)
	isDone := func(i storedItem) bool { return !i.isData() || slices.Contains(missing, i) }
	f.backedUpCount = len(slices.DeleteFunc(slices.Clone(f.items[:f.backedUpCount]), isDone))
	f.items = slices.DeleteFunc(f.items, isDone)
}

func (f *bitFlipper) backUp() {
	f.await("a backup succeeds", func() error {
		_, err := f.victim.shell("queue backup --force --wait 5s queue.backup")
		return err
	})
	f.backedUpCount = len(f.items)
}

// checkBackup takes a backup. It must verify, contain every body, and fail to verify with a flipped bit.
func (f *bitFlipper) checkBackup() {
	f.backUp()
	f.victim.mustShell("queue inspect queue.backup")
	content, err := os.ReadFile(filepath.Join(f.c.State, "queue.backup"))
	harness.Must(f.t, err)
	isInBackup := func(i storedItem) bool { return bytes.Contains(content, i.body()) }
	missing := slices.DeleteFunc(slices.Clone(f.items), isInBackup)
	if err := f.checkLoss(missing); err != nil {
		f.t.Errorf("a bad backup verifies: %v", err)
	}
	flippedPath := filepath.Join(f.c.State, "flipped.backup")
	harness.Must(f.t, os.WriteFile(flippedPath, content, 0o600))
	flip := f.flipBit(flippedPath)
	if _, err := f.victim.shell("queue inspect flipped.backup"); err == nil {
		f.t.Errorf("a backup verifies despite %s", flip)
	}
}

func (f *bitFlipper) restoreAllNodes() {
	procedure := docpage.Blocks(f.t, "../../docs/operations/queue.md", "### With your own process manager", "sh")
	for _, node := range f.nodes {
		node.stop(syscall.SIGKILL)
		node.mustShell(procedure[1])
	}
	for _, node := range f.nodes {
		node.start()
	}
}

// deleteOldData keeps the rounds equally long, and the disk from filling up.
func (f *bitFlipper) deleteOldData() {
	for ; len(f.items) > 20; f.items = f.items[1:] {
		_, _, _ = f.c.Do(0, http.MethodDelete, string(f.items[0]), nil, nil) // it is not read again
		f.backedUpCount--
	}
	setAside, _ := filepath.Glob(filepath.Join(f.c.State, "queue-*", "before-*"))
	for _, path := range setAside {
		harness.Must(f.t, os.RemoveAll(path))
	}
}
