package events

import (
	"errors"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/edge/internal/storedrequest"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// newBudget returns a budget with space for three slow deliveries.
func newBudget() *storedrequest.Budget {
	return storedrequest.NewBudget(100, 3*slowDeliveryBytes, quota.Rule{Percent: 100})
}

func TestSlowDeliveriesCountAgainstNewEvents(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		fx := newFixture(t, 8)
		release := make(chan struct{})
		var hang http.HandlerFunc = func(http.ResponseWriter, *http.Request) { <-release }
		spec := subscriberSpec(noRetries, publicEvent("e"))
		spec.Configuration.DefaultPublish.HttpTimeout = 120
		fx.addFunction("hung", spec, slices.Repeat([]http.HandlerFunc{hang}, 4)...)
		fx.addFunction("quick", spec, func(http.ResponseWriter, *http.Request) {})
		expectAdmission := func(when string, want error) {
			t.Helper()
			reservation, err := fx.publisher.opts.Budget.Reserve(quota.Caller{})
			if !errors.Is(err, want) {
				t.Fatalf("%s: Reserve() = %v, want %v", when, err, want)
			}
			if err == nil {
				reservation.Release()
			}
		}
		report := fx.startPublishing("e", false)
		<-time.After(900 * time.Millisecond)
		expectAdmission("within the first second", nil)
		<-time.After(200 * time.Millisecond)
		expectAdmission("after a second", storedrequest.ErrBudgetExhausted)
		if got := fx.publisher.HangingSubscribers(); len(got) > 0 {
			t.Errorf("HangingSubscribers() after a second = %v, want none", got)
		}
		<-time.After(hangingDeliveryAfter)
		got := fx.publisher.HangingSubscribers()
		if len(got) != 1 || got[0].GetFunction() != "hung" || got[0].GetDeliveries() != 4 || !got[0].GetRefusesEvents() {
			t.Errorf("HangingSubscribers() = %v, want 4 deliveries to hung, and refused events", got)
		}
		close(release)
		<-report
		expectAdmission("after the responses", nil)
		if got := fx.publisher.HangingSubscribers(); len(got) > 0 {
			t.Errorf("HangingSubscribers() after the responses = %v, want none", got)
		}
	})
}
