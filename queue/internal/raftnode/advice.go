package raftnode

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/slimfaas/slimfaas/queue/internal/raftnode/admission"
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

// advisedError is an error whose message ends with what the operator should do.
type advisedError struct {
	cause   error
	message string
}

func (e advisedError) Error() string { return e.message }
func (e advisedError) Unwrap() error { return e.cause }

// withAdvice ends an error about a damaged or rejected data directory with the advice that suits this node. The
// lower layers always advise a rejoin, which a node without peers must not follow. Other errors are unchanged.
func (n *Node) withAdvice(err error) error {
	if _, isPayload := errors.AsType[*statestore.PayloadError](err); isPayload {
		return err // the directory is still usable
	}
	identity, _, _ := disk.ReadIdentity(n.config.Dir) // if it is unreadable, the advice says where to find the ID
	advice := admission.RejoinAdvice(identity.ClusterID)
	message := strings.NewReplacer(". "+advice, "", ". "+admission.RejoinAdvice(""), "").Replace(err.Error())
	if message == err.Error() && !errors.Is(err, statestore.ErrDamaged) && !errors.Is(err, ErrDamaged) {
		return err
	}
	var names []string
	for _, member := range n.config.Members {
		names = append(names, member.Name)
	}
	if !hasOtherMember(n.config.Dir, n.config.Name, names) {
		advice = onlyCopyAdvice(n.config.Dir, n.config.Name, names)
	}
	return advisedError{cause: err, message: message + ". " + advice}
}
