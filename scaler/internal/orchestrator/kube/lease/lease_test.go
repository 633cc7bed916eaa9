package lease

import (
	"context"
	"errors"
	"log/slog"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordinationv1 "k8s.io/api/coordination/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/slimfaas/slimfaas/scaler/internal/election"
)

// fakeLeaseServer stores one Lease, with the API server's optimistic concurrency.
type fakeLeaseServer struct {
	mu      sync.Mutex
	lease   *coordinationv1.Lease
	version int
}

var leaseResource = schema.GroupResource{Group: "coordination.k8s.io", Resource: "leases"}

// fakeLeaseClient is a leaseStore backed by a fakeLeaseServer, into which a test can inject faults.
type fakeLeaseClient struct {
	server *fakeLeaseServer
	mu     sync.Mutex
	fault  func(ctx context.Context) error // if not nil, called before each request
}

func (c *fakeLeaseClient) setFault(fault func(context.Context) error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = fault
}

func (c *fakeLeaseClient) roundTrip(
	ctx context.Context, newLease *coordinationv1.Lease,
) (*coordinationv1.Lease, error) {
	c.mu.Lock()
	fault := c.fault
	c.mu.Unlock()
	if fault != nil {
		if err := fault(ctx); err != nil {
			return nil, err
		}
	}
	return c.server.getOrPut(newLease)
}

func (c *fakeLeaseClient) get(ctx context.Context) (*coordinationv1.Lease, error) {
	return c.roundTrip(ctx, nil)
}
func (c *fakeLeaseClient) create(ctx context.Context, l *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	return c.roundTrip(ctx, l)
}
func (c *fakeLeaseClient) update(ctx context.Context, l *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	return c.roundTrip(ctx, l)
}

// getOrPut stores put, or only reads the Lease if put is nil.
func (s *fakeLeaseServer) getOrPut(newLease *coordinationv1.Lease) (*coordinationv1.Lease, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case newLease == nil && s.lease == nil:
		return nil, apierrors.NewNotFound(leaseResource, leaseName)
	case newLease == nil:
	case s.lease != nil && newLease.ResourceVersion == "":
		return nil, apierrors.NewAlreadyExists(leaseResource, leaseName)
	case s.lease != nil && newLease.ResourceVersion != s.lease.ResourceVersion:
		return nil, apierrors.NewConflict(leaseResource, leaseName, errors.New("it has changed"))
	default:
		s.version++
		s.lease = newLease.DeepCopy()
		s.lease.ResourceVersion = strconv.Itoa(s.version)
	}
	return s.lease.DeepCopy(), nil
}

// candidate is an Elector that runs until the test ends, and reports its terms.
type candidate struct {
	*Elector
	terms         chan election.Term // receives each term when it begins
	termEnds      chan time.Time     // receives the time at which each term's context was canceled
	shutdownDelay time.Duration      // how long the leader keeps running after its term has ended
	stop          context.CancelFunc
	done          chan struct{}
}

// startCandidate starts a candidate with the given identity.
func startCandidate(t *testing.T, name string, client *fakeLeaseClient, shutdownDelay time.Duration) *candidate {
	t.Helper()
	ctx, stop := context.WithCancel(t.Context())
	c := &candidate{
		Elector:       &Elector{leases: client, identity: name, log: slog.New(slog.DiscardHandler)},
		terms:         make(chan election.Term, 10),
		termEnds:      make(chan time.Time, 10),
		stop:          stop,
		done:          make(chan struct{}),
		shutdownDelay: shutdownDelay,
	}
	go func() {
		defer close(c.done)
		_ = c.Run(ctx, func(ctx context.Context, term election.Term) error {
			c.terms <- term
			<-ctx.Done()
			c.termEnds <- time.Now()
			time.Sleep(c.shutdownDelay)
			return ctx.Err()
		})
	}()
	t.Cleanup(func() { stop(); <-c.done })
	return c
}

func TestLeaseHasOneHolder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := &fakeLeaseClient{server: &fakeLeaseServer{}}
		a := startCandidate(t, "a", client, 0)
		firstTerm := <-a.terms
		b := startCandidate(t, "b", client, 0)
		time.Sleep(time.Minute)
		if len(b.terms) != 0 || len(a.termEnds) != 0 || !firstTerm.HoldsLock() {
			t.Errorf("two lead, or none: %d %d %v", len(b.terms), len(a.termEnds), firstTerm.HoldsLock())
		}
		if firstTerm.FencingToken != 1 {
			t.Errorf("token %d", firstTerm.FencingToken)
		}
	})
}

func TestLeaseIsReleasedAfterLeaderShutsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		client := &fakeLeaseClient{server: &fakeLeaseServer{}}
		a := startCandidate(t, "a", client, 5*time.Second)
		<-a.terms
		b := startCandidate(t, "b", client, 0)
		time.Sleep(10 * time.Second)
		startedAt := time.Now()
		a.stop()
		secondTerm := <-b.terms
		if elapsed := time.Since(startedAt); elapsed < a.shutdownDelay || elapsed > a.shutdownDelay+3*time.Second {
			t.Errorf("the next leads after %v", elapsed)
		}
		if secondTerm.FencingToken <= 1 {
			t.Errorf("token %d does not grow", secondTerm.FencingToken)
		}
	})
}

func TestTermEndsBeforeLeaseExpiresWhenAPIServerFails(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]func(context.Context) error{
		"refused": func(context.Context) error { return errors.New("connection refused") },
		"hanging": func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				client := &fakeLeaseClient{server: &fakeLeaseServer{}}
				a := startCandidate(t, "a", client, 0)
				term := <-a.terms
				time.Sleep(30*time.Second + 500*time.Millisecond)
				startedAt := time.Now()
				client.setFault(fault)
				termEndedAt := <-a.termEnds
				if elapsed := termEndedAt.Sub(startedAt); elapsed > renewDeadline-renewSafetyMargin ||
					elapsed < renewDeadline-renewSafetyMargin-2*retryPeriod {
					t.Errorf("the term ended %v after the API server failed", elapsed)
				}
				if term.HoldsLock() {
					t.Error("a term that ended is valid")
				}
				client.setFault(nil)
				if nextTerm := <-a.terms; nextTerm.FencingToken < term.FencingToken {
					t.Errorf("token %d after %d", nextTerm.FencingToken, term.FencingToken)
				}
			})
		})
	}
}

func TestDeadLeaderIsReplacedInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		server := &fakeLeaseServer{}
		partitioned := &fakeLeaseClient{server: server}
		a := startCandidate(t, "a", partitioned, 0)
		<-a.terms
		time.Sleep(10 * time.Second)
		b := startCandidate(t, "b", &fakeLeaseClient{server: server}, 0)
		time.Sleep(10 * time.Second)
		// To b, this looks like a killed leader: the Lease is no longer renewed.
		partitioned.setFault(func(context.Context) error { return errors.New("no route to host") })
		startedAt := time.Now()
		secondTerm := <-b.terms
		if elapsed := time.Since(startedAt); elapsed > 20*time.Second {
			t.Errorf("another leads after %v", elapsed)
		}
		if secondTerm.FencingToken != 2 {
			t.Errorf("token %d", secondTerm.FencingToken)
		}
		if len(a.termEnds) != 1 {
			t.Error("both lead")
		}
	})
}
