package async

import (
	"net/http"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestCallIsNotSentToAnotherProject(t *testing.T) {
	testkit.Simulate(t, func(t *testing.T) {
		queue := newFakeQueue(t)
		edge := startEdge(t, queue)
		edge.startReplica(func(http.ResponseWriter, *http.Request) { t.Error("the call was sent") })
		former, _ := edge.replicas.Get("f")
		replicas := former.Record().GetReplicas()
		for i, project := range []string{"wiki", "photos"} {
			edge.replicas.Apply(&wire.FunctionRecord{
				Name:            "f",
				Project:         project,
				Alias:           "f." + project,
				Version:         &wire.Version{Epoch: 2, Seq: uint64(i)},
				DesiredReplicas: 1,
				Replicas:        replicas,
			}, former.Spec())
		}
		if _, ok := edge.replicas.GetByAlias("f.wiki"); ok || !former.Record().GetDeleted() {
			t.Error("requests for the wiki can reach the name's new owner")
		}
		stream := queue.nextStream().sendWelcome(1)
		request := postRequest("/")
		request.Project = "wiki"
		grant := newGrant(t, 1, request)
		stream.sendGrant(grant)
		const want = "not sent: the call is for the project wiki, but its function's name now belongs to photos"
		if result := stream.awaitResult(); !result.GetRefused() || result.GetError() != want {
			t.Errorf("result %v, want a refusal with %q", result, want)
		}
	})
}
