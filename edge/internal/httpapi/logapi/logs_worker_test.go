package logapi_test

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi/apitest"
	"github.com/slimfaas/slimfaas/edge/internal/httpapi/logapi"
	"github.com/slimfaas/slimfaas/edge/internal/limit/quota"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/queueclient"
	"github.com/slimfaas/slimfaas/shared/wire"
)

type queueWithoutLogs struct{ logapi.Queue }

func (queueWithoutLogs) ReadLog(context.Context, *wire.ReadLogRequest, io.Writer) error {
	return queueclient.ErrNoLog
}

func TestMissingLogOfWorkerIsExplained(t *testing.T) {
	t.Parallel()
	fx := apitest.NewFixture(t)
	fx.AddFunction("remote", function.Specification{}, &wire.FunctionRecord{Kind: wire.KindWorker})
	fx.AddFunction("plain", function.Specification{}, &wire.FunctionRecord{Workload: "plain.shop"})
	logapi.Register(fx.API, logapi.Routes{
		Queue:       queueWithoutLogs{},
		ReaderSlots: quota.NewPool("readers", 1, quota.Rule{}),
	})
	for name, isWorker := range map[string]bool{"remote": true, "plain": false} {
		w := apitest.DoRequest(fx.API.InternalHandler(), apitest.LoopbackPeer, "GET", "/logs/"+name)
		body := w.Body.String()
		if w.Code != 404 || !strings.Contains(body, "no-output") {
			t.Errorf("GET /logs/%s = %d %s, want 404 no-output", name, w.Code, body)
		}
		if got := strings.Contains(body, "cannot read"); got != isWorker {
			t.Errorf("GET /logs/%s says that it cannot read the log: %t, want %t; body: %s", name, got, isWorker, body)
		}
		if got := strings.Contains(body, "is asleep"); got == isWorker {
			t.Errorf("GET /logs/%s says that the function is asleep: %t, want %t; body: %s", name, got, !isWorker, body)
		}
	}
}
