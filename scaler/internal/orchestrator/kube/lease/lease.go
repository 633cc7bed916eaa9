// Package lease elects the leader among the scalers.
//
// Leader election uses a Lease with client-go's timings. The code is ours to maintain, because client-go's package
// resourcelock imports the whole clientset, which the scaler avoids.
package lease

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/rest"

	"github.com/slimfaas/slimfaas/scaler/internal/election"
	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// These settings follow client-go's leader election. Another scaler takes over at most leaseDuration
// + 1.2 × retryPeriod after the leader's last renewal.
const (
	leaseName     = "slimfaas-scaler"
	leaseDuration = 15 * time.Second
	renewDeadline = 10 * time.Second
	retryPeriod   = 2 * time.Second
	// renewSafetyMargin makes the leader stop writing this long before renewDeadline expires.
	renewSafetyMargin = 2 * time.Second
	// RequestTimeout bounds one request about the Lease.
	RequestTimeout = 4 * time.Second
)

// leaseStore reads and writes the Lease. Tests replace it.
type leaseStore interface {
	get(ctx context.Context) (*coordinationv1.Lease, error)
	create(ctx context.Context, lease *coordinationv1.Lease) (*coordinationv1.Lease, error)
	update(ctx context.Context, lease *coordinationv1.Lease) (*coordinationv1.Lease, error)
}

// Elector elects one leader among the scalers of a namespace, using a Lease. Run may be called only once.
type Elector struct {
	leases   leaseStore
	identity string
	log      *slog.Logger

	observedVersion string                // resourceVersion of the Lease when last read
	observedAt      time.Time             // when that version was first seen; only the local clock is trusted
	heldLease       *coordinationv1.Lease // as this scaler last wrote it; nil if it must be read again

	mu        sync.Mutex
	renewedAt time.Time // when the last successful renewal was sent
}

// NewElector returns an Elector for the Lease in namespace. identity must be unique among the scalers.
func NewElector(
	client *apiclient.Client, permissions *apiclient.Permissions, namespace, identity string, log *slog.Logger,
) *Elector {
	return &Elector{
		leases: &leaseClient{
			api:         client.Coordination,
			namespace:   namespace,
			permissions: permissions,
		},
		identity: identity,
		log:      log,
	}
}

// Run takes part in elections until ctx is done, and calls lead for each term that it wins. The term's
// context is canceled with ctx, or when the Lease may be lost. lead must have stopped all its effects when it
// returns, because the Lease is then released.
func (e *Elector) Run(ctx context.Context, lead func(ctx context.Context, term election.Term) error) error {
	for ctx.Err() == nil {
		acquired, err := e.tryAcquireOrRenew(ctx)
		if err != nil && ctx.Err() == nil {
			e.log.Warn("lease request failed", "lease", leaseName, "err", err)
		}
		if acquired {
			e.runTerm(ctx, lead)
		}
		notify.Sleep(ctx, retryPeriod+rand.N(retryPeriod/5))
	}
	return ctx.Err()
}

// tryAcquireOrRenew makes one attempt to acquire or renew the Lease. It returns false and no error if another
// scaler holds it.
func (e *Elector) tryAcquireOrRenew(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	sentAt := time.Now()
	lease := e.heldLease
	if lease == nil {
		var err error
		lease, err = e.leases.get(ctx)
		if apierrors.IsNotFound(err) {
			lease, err = e.leases.create(ctx, claimLease(nil, e.identity, sentAt))
			return e.recordLeaseWrite(lease, sentAt, err)
		}
		if err != nil {
			return false, fmt.Errorf("read the lease: %w", err)
		}
		if lease.ResourceVersion != e.observedVersion {
			e.observedVersion = lease.ResourceVersion
			e.observedAt = sentAt
		}
		if !isAcquirable(lease, e.identity, e.observedAt, sentAt) {
			return false, nil
		}
	}
	updated, err := e.leases.update(ctx, claimLease(lease, e.identity, sentAt))
	return e.recordLeaseWrite(updated, sentAt, err)
}

// isAcquirable reports whether the Lease has no holder, is held by identity, or has expired. observedAt is
// when its current version was first seen.
func isAcquirable(lease *coordinationv1.Lease, identity string, observedAt, now time.Time) bool {
	holder := derefOrZero(lease.Spec.HolderIdentity)
	duration := time.Duration(derefOrZero(lease.Spec.LeaseDurationSeconds)) * time.Second
	return holder == "" || holder == identity || !now.Before(observedAt.Add(duration))
}

// claimLease returns a copy of lease with identity as its holder, or a new Lease if lease is nil.
func claimLease(lease *coordinationv1.Lease, identity string, now time.Time) *coordinationv1.Lease {
	updated := &coordinationv1.Lease{ObjectMeta: metav1.ObjectMeta{
		Name: leaseName,
		Labels: map[string]string{
			"app.kubernetes.io/part-of": "slimfaas", "app.kubernetes.io/component": "scaler",
		},
	}}
	transitions := int32(0)
	if lease != nil {
		updated = lease.DeepCopy()
		transitions = derefOrZero(lease.Spec.LeaseTransitions)
	}
	timestamp := metav1.NewMicroTime(now)
	seconds := int32(leaseDuration / time.Second)
	if derefOrZero(updated.Spec.HolderIdentity) != identity {
		if lease != nil {
			transitions++
		}
		updated.Spec.AcquireTime = &timestamp
	}
	updated.Spec.HolderIdentity = &identity
	updated.Spec.LeaseDurationSeconds = &seconds
	updated.Spec.LeaseTransitions = &transitions
	updated.Spec.RenewTime = &timestamp
	return updated
}

func derefOrZero[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// recordLeaseWrite updates the elector after a create or update, and reports whether the write won the Lease.
func (e *Elector) recordLeaseWrite(lease *coordinationv1.Lease, sentAt time.Time, err error) (bool, error) {
	if err != nil {
		e.heldLease = nil // reread it next time: the write may or may not have been applied
		if apierrors.IsConflict(err) || apierrors.IsAlreadyExists(err) {
			return false, nil
		}
		return false, fmt.Errorf("write the lease: %w", err)
	}
	e.heldLease = lease
	e.observedVersion = lease.ResourceVersion
	e.observedAt = sentAt
	e.mu.Lock()
	e.renewedAt = sentAt
	e.mu.Unlock()
	return true, nil
}

// leadershipDeadline returns the time at which the leader must stop writing unless it renews the Lease.
func (e *Elector) leadershipDeadline() time.Time {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.renewedAt.Add(renewDeadline - renewSafetyMargin)
}

var (
	errRenewDeadline = fmt.Errorf("the lease was not renewed for %s: it may be lost", renewDeadline-renewSafetyMargin)
	errLeaseLost     = errors.New("the lease was acquired by another scaler")
)

// runTerm calls lead, renews the Lease until lead returns, and then releases it.
func (e *Elector) runTerm(ctx context.Context, lead func(context.Context, election.Term) error) {
	fencingToken := uint64(derefOrZero(e.heldLease.Spec.LeaseTransitions)) + 1
	termCtx, endTerm := context.WithCancelCause(ctx)
	defer endTerm(nil)
	e.log.Info("leading", "token", fencingToken, "lease", leaseName)
	leadResult := make(chan error, 1)
	go func() {
		leadResult <- lead(termCtx, election.NewTerm(0, fencingToken, func() bool {
			return termCtx.Err() == nil && time.Now().Before(e.leadershipDeadline())
		}))
	}()
	err := e.renewLoop(ctx, endTerm, leadResult)
	endReason := context.Cause(termCtx)
	if endReason == nil {
		endReason = err
	}
	e.log.Info("no longer leading", "token", fencingToken, "reason", endReason)
	e.release(ctx)
}

// renewLoop renews the Lease until lead has returned, including while the term is shutting down.
func (e *Elector) renewLoop(ctx context.Context, endTerm context.CancelCauseFunc, leadResult <-chan error) error {
	ticker := time.NewTicker(retryPeriod)
	defer ticker.Stop()
	deadline := time.NewTimer(time.Until(e.leadershipDeadline()))
	defer deadline.Stop()
	var leaseLost bool
	for {
		select {
		case err := <-leadResult:
			return err
		case <-deadline.C:
			if remaining := time.Until(e.leadershipDeadline()); remaining > 0 {
				deadline.Reset(remaining)
				continue
			}
			endTerm(errRenewDeadline)
			leaseLost = true
		case <-ticker.C:
			if leaseLost {
				continue
			}
			// Renew in a goroutine, so that a hanging request cannot delay the deadline.
			mayHoldLease := make(chan bool, 1)
			go func() {
				ok, err := e.tryAcquireOrRenew(context.WithoutCancel(ctx))
				if err != nil {
					e.log.Warn("lease renewal failed", "err", err)
				}
				mayHoldLease <- ok || err != nil
			}()
			select {
			case mayHold := <-mayHoldLease:
				if !mayHold && !e.retryRenewAfterConflict(ctx) {
					endTerm(errLeaseLost)
					leaseLost = true
				}
			case <-deadline.C:
				if time.Until(e.leadershipDeadline()) <= 0 {
					endTerm(errRenewDeadline)
					leaseLost = true
				}
				<-mayHoldLease // bounded by RequestTimeout
			}
			deadline.Reset(max(time.Until(e.leadershipDeadline()), 0))
		}
	}
}

// retryRenewAfterConflict rereads the Lease after a renewal conflicted, and tries to renew it again, because
// the conflict may stem from this scaler's own earlier write, whose response was lost. It reports whether the
// scaler may still be the holder: false means that another scaler holds the Lease or wrote it first.
func (e *Elector) retryRenewAfterConflict(ctx context.Context) bool {
	ok, err := e.tryAcquireOrRenew(context.WithoutCancel(ctx))
	return ok || err != nil
}

// release gives up the Lease, so that another scaler can take over immediately.
func (e *Elector) release(ctx context.Context) {
	requestCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), RequestTimeout)
	defer cancel()
	lease, err := e.leases.get(requestCtx)
	e.heldLease = nil
	if err == nil && derefOrZero(lease.Spec.HolderIdentity) == e.identity {
		noHolder, oneSecond := "", int32(1)
		updated := lease.DeepCopy()
		updated.Spec.HolderIdentity = &noHolder
		updated.Spec.LeaseDurationSeconds = &oneSecond
		_, err = e.leases.update(requestCtx, updated)
	}
	if err != nil {
		e.log.Warn("lease not released, it will expire", "err", err)
	}
}

// leaseClient reads and writes the Lease in the scaler's own namespace.
type leaseClient struct {
	api         rest.Interface
	namespace   string
	permissions *apiclient.Permissions
}

func (c *leaseClient) get(ctx context.Context) (*coordinationv1.Lease, error) {
	var lease coordinationv1.Lease
	err := apiclient.Get(ctx, c.api, c.namespace, "leases", leaseName, &lease)
	return &lease, c.logIfForbidden(err)
}

func (c *leaseClient) create(ctx context.Context, lease *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	var created coordinationv1.Lease
	err := c.api.Post().Namespace(c.namespace).Resource("leases").Body(lease).Do(ctx).Into(&created)
	return &created, c.logIfForbidden(err)
}

func (c *leaseClient) update(ctx context.Context, lease *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	var updated coordinationv1.Lease
	err := c.api.Put().Namespace(c.namespace).Resource("leases").Name(leaseName).Body(lease).Do(ctx).Into(&updated)
	return &updated, c.logIfForbidden(err)
}

func (c *leaseClient) logIfForbidden(err error) error {
	if err == nil {
		c.permissions.Clear("leases", c.namespace)
	}
	if apiclient.IsForbidden(err) {
		c.permissions.ReportMissing("leases", "coordination.k8s.io", c.namespace, "get, create, update",
			"no scaler can become leader: no function goes to sleep, and async calls wake no function")
	}
	return err
}
