// Package jobapi holds the leader's rules for jobs: who may see and start a run, the quotas, schedules and completion
// callbacks. It prepares the commands that package fsm/job applies, and package rpc serves it to edges and scalers.
package jobapi

import (
	"context"
	"log/slog"
	"time"

	"github.com/slimfaas/slimfaas/queue/internal/fsm"
	"github.com/slimfaas/slimfaas/queue/internal/raftcmd"
	"github.com/slimfaas/slimfaas/shared/functiontable"
)

// readTimeout limits the wait for an up-to-date state.
const readTimeout = 5 * time.Second

// Node is the part of rpc.Node that jobs need.
type Node interface {
	ReadBarrier(ctx context.Context) error
	Propose(ctx context.Context, commands []raftcmd.Command) ([]fsm.Result, uint64, error)
	View(read func(*fsm.Machine))
	Payload(seq uint64) ([]byte, error)
	CallRejectionReason() string
}

// Config configures a Service.
type Config struct {
	Node  Node
	Table *functiontable.Table
	// StoredName returns the name under which a new call of a function is stored.
	StoredName func(ctx context.Context, function, workload string) (string, error)
	// QuotaPercent is the share of runs and schedules that one job, or all anonymous callers together, may use. 0 and
	// 100 mean no quota.
	QuotaPercent uint64
	// LeadingSince returns when this node became the leader.
	LeadingSince func() time.Time
	Log          *slog.Logger
}

// Service applies the rules for jobs. Its methods pass on the errors of the Node.
type Service struct {
	config      Config
	definitions definitionCache
	deadlines   deadlineCache
	waits       waitLog
	startedAt   time.Time // SlimFaas may have been off before
}

// New returns a Service.
func New(c Config) *Service { return &Service{config: c, startedAt: time.Now()} }
