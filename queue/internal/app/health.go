package app

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// checkHealth is the liveness check. It returns an error if the process should be restarted.
func (a *App) checkHealth() error {
	select {
	case <-a.busClient.Closed():
		if !a.draining.Load() {
			return errors.New("the node's own bus connection is gone for good")
		}
	default:
	}
	if hanging := a.node.WriteStall(); hanging > 0 {
		return fmt.Errorf("a write to the data directory has been hanging for %s", hanging.Round(time.Second))
	}
	return nil
}

// checkReady is the readiness check. It returns nil if the node is serving and belongs to a cluster that has
// a leader.
func (a *App) checkReady() error {
	if a.draining.Load() {
		return errors.New("stopping")
	}
	var errs []error
	if err := a.bus.Ready(); err != nil {
		errs = append(errs, err)
	}
	isMember, _ := a.node.Member()
	trusted, waitsFor := a.node.Trusted()
	switch contact := a.node.LastContact(); {
	case !trusted:
		errs = append(errs, fmt.Errorf("raft: this node has no vote yet: %s", waitsFor))
	case !isMember && len(a.node.Members()) > 0:
		errs = append(errs, errors.New("raft: no member any more: this node was removed and can be stopped"))
	case a.node.Leader() == "":
		errs = append(errs, errors.New("raft: no leader is known"))
	case a.node.IsLeader() && !a.node.Leading():
		errs = append(errs, errors.New("raft: elected, catching up"))
	case !a.node.IsLeader() && (contact < 0 || contact > a.node.StaleAfter()):
		errs = append(errs, fmt.Errorf("raft: the leader has not been heard for %s", contact.Round(time.Millisecond)))
	}
	return errors.Join(slices.Clip(errs)...)
}
