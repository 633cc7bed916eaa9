package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// The scaler may not read logs, as in a default installation. The tests in integration/kube use a real cluster.
func TestLogsFallBackToEveryPod(t *testing.T) {
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/":
			io.WriteString(w, `{"Functions": [{"Name": "queue"}]}`)
		case "/status-function/queue":
			io.WriteString(w, `{"Name": "queue", "PodType": "Deployment"}`)
		case "/explain/queue":
			io.WriteString(w, `{"Namespace": "shop"}`)
		default:
			w.WriteHeader(http.StatusServiceUnavailable)
			io.WriteString(w, `{"type": "urn:slimfaas:output-refused"}`)
		}
	}))
	defer edge.Close()
	podJSON := func(name, owner, status string) string {
		return `{"metadata": {"name": "` + name + `", "namespace": "shop", "labels": {"pod-template-hash": "1"},
			"ownerReferences": [{"kind": "ReplicaSet", "name": "` + owner + `"}]},
			"status": {"containerStatuses": [{"name": "app", ` + status + `}]}}`
	}
	pods := strings.Join([]string{
		podJSON("restarted", "queue-1", `"state": {"running": {}}, "lastState": {"terminated": {}}`),
		podJSON("crashing", "queue-1", `"state": {"waiting": {}}, "lastState": {"terminated": {}}`),
		podJSON("pulling", "queue-1", `"state": {"waiting": {}}`),
		podJSON("evicted", "queue-1", `"state": {"terminated": {}}`),
		podJSON("deleted", "queue-1", `"state": {"running": {}}`),
		podJSON("foreign", "queue-canary-1", `"state": {"running": {}}`),
	}, ",")
	stubKubectl(t, edge, `
"get -n shop deployment/queue -o json") echo '{"spec": {"selector": {"matchLabels": {"app": "q"}}}}' ;;
"get -n shop pods --selector=app=q -o json") echo '{"items": [`+pods+`]}' ;;
logs*"--previous -n shop pod/restarted -c app") printf 'panic' ;;
logs*"-n shop pod/restarted -c app") echo 'listening' ;;
logs*"-n shop pod/crashing -c app") echo 'no database' ;;
logs*"pod/evicted -c app") echo 'Error from server (BadRequest): container "app" is terminated' >&2; exit 1 ;;
logs*"pod/deleted -c app") echo 'Error from server (NotFound): pods "deleted" not found' >&2; exit 1 ;;
logs*"-n team pod/slimfaas-queue-1") echo 'node 1' ;;
logs*"-n team -l "*component=queue) echo 'all nodes' ;;`)
	for _, tt := range []struct{ line, want, wantErr string }{
		{"function/queue", "panic\nlistening\nno database\n", ""},
		{"function/queue --tail 1", "listening\nno database\n", ""},
		{"function/queue --replica crashing", "no database\n", ""},
		{"function/queue --replica crashing --follow", "no database\n", ""},
		{"function/queue --replica foreign", "", `queue has no pod "foreign"`},
		{"function/queue --replica evicted", "", "is terminated"},
		{"--functions queue", "queue | panic\nqueue | listening\nqueue | no database\n", ""},
		{"--all", "queue | panic\nqueue | listening\nqueue | no database\n", ""},
		{"queue", "all nodes\n", ""},
		{"queue-1", "node 1\n", ""},
		{"slimfaas-queue-1", "node 1\n", ""},
		{"queue --replica slimfaas-queue-1", "node 1\n", ""},
	} {
		status, out, errOutput := runCLI(t, nil, strings.Fields("-n team logs "+tt.line)...)
		if out != tt.want || !strings.Contains(errOutput, tt.wantErr) || (status == 0) != (tt.wantErr == "") {
			t.Errorf("slimfaas logs %s = %d, %q, %q; want %q, %q", tt.line, status, out, errOutput, tt.want, tt.wantErr)
		}
	}
}

func TestLongLinesOfKubectlStayWhole(t *testing.T) {
	edge := httptest.NewServer(http.NotFoundHandler())
	defer edge.Close()
	stubKubectl(t, edge, `"get pods -o json") printf '"%0100000d"\n' 0 ;;`)
	var text string
	if err := kubectlGet(t.Context(), &text, "pods"); err != nil {
		t.Fatalf("kubectlGet() = %v, want no error", err)
	}
	if len(text) != 100000 {
		t.Errorf("length of the text = %d, want 100000", len(text))
	}
}

func TestAdviceOfListSelectsTheNamespace(t *testing.T) {
	edge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"Functions": [{"Name": "api"}], "Troubles": [{"Do": "Run `+"`slimfaas logs api`"+`."}]}`)
	}))
	defer edge.Close()
	stubKubectl(t, edge, "")
	_, out, _ := runCLI(t, nil, "-n", "team", "ls")
	if want := "slimfaas -n team logs api"; !strings.Contains(out, want) {
		t.Errorf("slimfaas ls printed %q, want it to advise %q", out, want)
	}
}
