package raftnode

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
	"github.com/slimfaas/slimfaas/queue/internal/raftnode/logstore"
	"github.com/slimfaas/slimfaas/queue/internal/storage/boltfile"
	"github.com/slimfaas/slimfaas/queue/internal/storage/disk"
	"github.com/slimfaas/slimfaas/queue/internal/storage/statestore"
)

// onlyCopyAdvice returns the instructions for a damaged node that has the only copy.
func onlyCopyAdvice(dir, nodeName string, configuredNames []string) string {
	program := "queue"
	if path, _ := os.Executable(); filepath.Base(path) == "slimfaas" {
		program = "slimfaas queue"
	}
	env := "QUEUE_NAME=" + nodeName
	if len(configuredNames) > 1 {
		env += " QUEUE_MEMBERS=" // a restore would bring back the former members
	}
	quote := func(path string) string { return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'" }
	return fmt.Sprintf("The data directory may be the only copy: do not delete it. Stop the node, save what is intact "+
		"with `%[1]s backup --salvage %[2]s %[3]s`, which prints what is lost, and then run "+
		"`%[4]s %[1]s restore --move-aside --data-dir %[2]s %[3]s` (docs/operations/queue-recovery.md)",
		program, quote(dir), quote(filepath.Join(dir, "salvaged.backup")), env)
}

// machineAdvice returns the remedy for an error that the machine has caused, and "" for any other error. Such an error
// says nothing about the data, so the data must not be replaced.
func machineAdvice(dir string, err error) string {
	switch {
	case disk.IsFull(err):
		return fullDiskAdvice(dir)
	case errors.Is(err, boltfile.ErrLocked):
		return "Stop the other process, or give each node its own QUEUE_DATA_DIR"
	case errors.Is(err, syscall.ENOMEM):
		return "Give the node more memory or address space (ulimit -v), then start again"
	case errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE):
		return "Raise the limit on open files (ulimit -n), then start again"
	case errors.Is(err, os.ErrPermission):
		return fmt.Sprintf("Let user %d read and write everything in %s, then start again", os.Geteuid(), dir)
	case errors.Is(err, syscall.EROFS):
		return "Mount " + dir + " for writing, then start again. If it has become read-only by itself, check the disk"
	case errors.Is(err, syscall.ENOLCK), errors.Is(err, syscall.ENODEV):
		return "Move " + dir + " to a file system that supports locks and memory maps, then start again"
	}
	return ""
}

// IsMachineError reports whether the machine has caused err, such as by a lack of memory, permissions or descriptors.
func IsMachineError(err error) bool { return machineAdvice("", err) != "" }

func fullDiskAdvice(dir string) string {
	return "The disk that holds " + dir + " is full: free or add disk space, then start again"
}

// openError marks an error in opening the data directory as a rejection of it, unless withAdvice finds that the machine
// has caused it. The installation ID is not known yet.
func openError(err error) error { return admission.NeedsRejoin("", err) }

// withAdvice ends an error about a damaged or rejected data directory with the advice that suits this node: one without
// peers must not rejoin. An error of the machine gets its own advice, and other errors are unchanged.
func (n *Node) withAdvice(err error) error {
	if advice := machineAdvice(n.config.Dir, err); advice != "" {
		return fmt.Errorf("%w. %s", err, advice)
	}
	if _, isPayload := errors.AsType[*statestore.PayloadError](err); isPayload {
		return err // the directory is still usable
	}
	rejection, isRejected := errors.AsType[admission.RejoinError](err)
	if !isRejected && !errors.Is(err, statestore.ErrDamaged) && !errors.Is(err, logstore.ErrDamaged) {
		return err
	}
	identity, _, _ := disk.ReadIdentity(n.config.Dir) // if it is unreadable, the advice says where to find the ID
	cluster := cmp.Or(rejection.ClusterID, identity.ClusterID)
	var names []string
	for _, member := range n.config.Members {
		names = append(names, member.Name)
	}
	// Only a peer can have reported another cluster than the directory's.
	if cluster != identity.ClusterID || hasOtherMember(n.config.Dir, n.config.Name, names) {
		return fmt.Errorf("%w. %s", err, admission.RejoinAdvice(cluster))
	}
	return fmt.Errorf("%w. %s", err, onlyCopyAdvice(n.config.Dir, n.config.Name, names))
}
