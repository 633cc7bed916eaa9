//go:build bench

package bench

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// measureSyncCalls compares one edge with nginx on the rows of TestBenchEdgeTraffic and TestBenchEdgeMessages.
func measureSyncCalls(t *testing.T, table *featureTable) {
	measure := func(rows []trafficRow, startFunction func(*testing.T) string) {
		backend := once(func() string { return startFunction(t) })
		for _, cert := range []*certificate{nil, newCertificate(t)} {
			edge := perBuild(func(programs string) *proxyTarget { return startEdgeWithTLS(t, programs, backend(), 1, cert) })
			peer := once(func() *proxyTarget { return startNginx(t, backend(), cert) })
			for _, row := range rows {
				if row.useTLS != (cert != nil) || slices.Contains([]string{"post8k", "post20k", "rejected"}, row.name) {
					continue
				}
				load := func(target *proxyTarget, duration time.Duration) sample {
					if row.useTLS {
						duration = max(duration, time.Second) // each measurement begins with handshakes
					}
					return measureWithCPU(target.pids, 1, func() sample { return row.run(t, target, row, duration) })
				}
				table.compare(t, feature{
					name:            "sync-" + row.name,
					title:           row.title,
					measure:         func(programs string, duration time.Duration) sample { return load(edge(programs), duration) },
					baselineTitle:   "nginx",
					measureBaseline: func(duration time.Duration) sample { return load(peer(), duration) },
				})
			}
		}
	}
	measure(trafficRows, startNginxFunction)
	measure(messageRows, startEchoFunction)
}

// measureEdgeOptions compares small calls through an edge that has one more setting with those through a plain one.
func measureEdgeOptions(t *testing.T, table *featureTable) {
	backend := once(func() string { return startNginxFunction(t) })
	plain := once(func() *proxyTarget { return startEdge(t, "", backend(), 1) })
	tracing := func(ratio string) func() []string {
		return func() []string {
			return []string{
				"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + backend() + "/small", "OTEL_TRACES_SAMPLER=traceidratio",
				"OTEL_TRACES_SAMPLER_ARG=" + ratio,
			}
		}
	}
	accessLog := func(more ...string) func() []string {
		return func() []string { return append(more, "EDGE_ACCESS_LOG=true", "LOG_LEVEL=info") }
	}
	for _, option := range []struct {
		name, title string
		settings    func() []string
		header      string
	}{
		{"key", "an API key", func() []string {
			return []string{"EDGE_API_KEYS_FILE=" + writeTempFile(t, "keys", "bench "+benchAPIKey+"\n")}
		}, "SlimFaas-Api-Key: " + benchAPIKey + "\r\n"},
		{"log", "the access log", accessLog(), ""},
		{"log-all", "an uncapped access log", accessLog("EDGE_ACCESS_LOG_PER_SECOND=1000000"), ""},
		{"trace", "1 % of calls traced", tracing("0.01"), ""},
		{"trace-all", "all calls traced", tracing("1"), ""},
	} {
		edge := perBuild(func(programs string) *proxyTarget {
			return startEdge(t, programs, backend(), 1, option.settings()...)
		})
		load := func(target *proxyTarget, header string, duration time.Duration) sample {
			return target.measureLoad(t, featureCallers, duration, func(c *rawHTTPConn, path string) error {
				c.extraHeaders += header
				return c.roundTrip(http.MethodGet, path+"small", nil, http.StatusOK)
			})
		}
		table.compare(t, feature{
			name:            "option-" + option.name,
			title:           "Response of 64 bytes, with " + option.title,
			measure:         func(programs string, d time.Duration) sample { return load(edge(programs), option.header, d) },
			baselineTitle:   "without it",
			measureBaseline: func(d time.Duration) sample { return load(plain(), "", d) },
		})
	}
}

// measureTCPPorts compares a function's TCP port with HAProxy in TCP mode. The bytes are HTTP, which neither parses.
func measureTCPPorts(t *testing.T, table *featureTable) {
	edge := perBuild(func(programs string) *proxyTarget {
		return startTCPEdge(t, programs, fmt.Sprintf(`[%q, "127.0.0.1:{port}"]`, filepath.Join(programDir, "backend")))
	})
	peer := once(func() *proxyTarget { return startTCPHAProxy(t, startBackend(t), "") })
	onOpenConnections := func(c edgeCase) func(*proxyTarget, time.Duration) sample {
		return func(target *proxyTarget, d time.Duration) sample { return target.measureLoad(t, c.callers, d, c.call) }
	}
	onNewConnections := func(target *proxyTarget, duration time.Duration) sample {
		return measureCallers(t, target.pids, featureCallers, duration, sharedCallers(func(context.Context, int) error {
			c := dial(t, target.addr)
			defer c.close()
			return c.roundTrip(http.MethodGet, "/small", nil, http.StatusOK)
		}))
	}
	for _, row := range []struct {
		name, title string
		load        func(*proxyTarget, time.Duration) sample
	}{
		{"small", "TCP port, round trips", onOpenConnections(edgeCases[0])},
		{"connect", "TCP port, new connections", onNewConnections},
		{"1m", "TCP port, responses of 1 MiB to 8 callers", onOpenConnections(edgeCases[2])},
	} {
		table.compare(t, feature{
			name:            "tcp-" + row.name,
			title:           row.title,
			measure:         func(programs string, d time.Duration) sample { return row.load(edge(programs), d) },
			baselineTitle:   "HAProxy",
			measureBaseline: func(d time.Duration) sample { return row.load(peer(), d) },
		})
	}
}
