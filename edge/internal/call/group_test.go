package call

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/load"
	"github.com/slimfaas/slimfaas/edge/internal/replica"
	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/wire"
)

func TestWaitingPageNamesGroupHolderUnlessPrivate(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		visibility function.Visibility
		isInternal bool
		want       string
	}{
		{function.Public, false, "llm"}, {function.Private, true, "llm"}, {function.Private, false, "another function"},
	} {
		set, version := replica.NewSet(load.NewTracker()), &wire.Version{Epoch: 1, Seq: 1}
		set.Apply(&wire.FunctionRecord{Name: "llm", Version: version},
			&function.Specification{DefaultVisibility: test.visibility})
		set.Apply(&wire.FunctionRecord{Name: "speech", Version: version, GroupHolder: "llm"}, &function.Specification{})
		f, _ := set.Get("speech")
		w := httptest.NewRecorder()
		WaitingPage{}.write(w, f, 0, test.isInternal)
		if body := w.Body.String(); !strings.Contains(body, "starts after "+test.want+" has stopped") {
			t.Errorf("%+v: %s", test, body)
		}
	}
}
