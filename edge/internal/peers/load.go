package peers

import (
	"google.golang.org/protobuf/proto"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// SubscribeLoadReports passes the edges' load reports to handle until stop is called.
func (e *Edge) SubscribeLoadReports(handle func(*wire.LoadReport)) (stop func()) {
	return subscribe(e, wire.SubjectLoad, func(m *wire.LoadReport, _ string) { handle(m) })
}

// RequestLoadReports asks the other edges to report the load of all functions.
func (e *Edge) RequestLoadReports() {
	_ = e.Bus.Publish(wire.SubjectLoadRequest, &wire.LoadAsk{Edge: e.Name}) // the collector repeats the request
}

// QueryLoad asks the other edges about the load of some functions, and passes the replies to handle until stop is
// called.
func (e *Edge) QueryLoad(functions []string, handle func(*wire.LoadReport)) (stop func(), err error) {
	query := &wire.LoadAsk{Edge: e.Name, Functions: functions}
	return e.Bus.RequestStream(wire.SubjectLoadRequest, query, func(reply []byte, err error) {
		var report wire.LoadReport
		if err == nil && proto.Unmarshal(reply, &report) == nil { // otherwise the collector asks again
			handle(&report)
		}
	})
}
