package app

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/slimfaas/slimfaas/shared/httpserver"
	"github.com/slimfaas/slimfaas/shared/util/notify"
)

// probeNoticeTime is how long a kubelet and kube-proxy may need to act on a failing readiness probe.
const probeNoticeTime = 5 * time.Second

var errStopping = errors.New("stopping")

// servingProbe is the state behind /ready?check=serving, which unlike /ready passes during the drain delay.
//
// Kubernetes itself takes a deleted pod out of its Services. If that was the last edge of a node, kube-proxy still
// gives it the connections of a load balancer that has not noticed yet, but only while it passes its readiness probe.
type servingProbe struct {
	isUsed, isDelayOver atomic.Bool
}

func (p *servingProbe) check() error {
	p.isUsed.Store(true)
	if p.isDelayOver.Load() {
		return errStopping
	}
	return nil
}

// outlastDelay returns when a stopping edge may close its listeners. If the probe is in use, that is a little after it
// has begun to fail, because connections arrive until then: the pod may share its node with another stopping edge, or
// have got SIGTERM without being deleted, as when its node shuts down.
func (p *servingProbe) outlastDelay(ctx context.Context, delay time.Duration) {
	if delay > 0 {
		notify.Sleep(ctx, delay)
	}
	p.isDelayOver.Store(true)
	if delay > 0 && p.isUsed.Load() {
		notify.Sleep(ctx, min(delay, probeNoticeTime))
	}
}

// newAdminHandler returns the probes, the metrics and the profiles.
func (a *App) newAdminHandler(metrics http.Handler) http.Handler {
	admin := httpserver.Admin{Ready: a.checkReady, Metrics: metrics, Profile: a.options.Listen.EnablePprof}.Handler()
	serving := httpserver.Admin{Ready: a.checkServing}.Handler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/ready" && r.URL.Query().Get("check") == "serving" {
			serving.ServeHTTP(w, r)
			return
		}
		admin.ServeHTTP(w, r)
	})
}

// checkReady returns nil if the edge wants new requests, and the reason otherwise.
func (a *App) checkReady() error {
	if a.isStopping.Load() {
		return errStopping
	}
	return a.checkFunctionTable()
}

// checkServing returns nil if the edge can serve new requests, and the reason otherwise.
func (a *App) checkServing() error {
	if err := a.serving.check(); err != nil {
		return err
	}
	return a.checkFunctionTable()
}

func (a *App) checkFunctionTable() error {
	if !a.functionTable.Synced() {
		return errors.New("the function table is not loaded yet: no queue node has it, or none is reachable")
	}
	return nil
}
