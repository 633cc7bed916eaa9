package telemetry

import (
	"bytes"
	"log/slog"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestLoggerFormatsAndLevels(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ level, format, want string }{
		{"", "", `"msg":"kept"`},
		{"", "json", `"msg":"kept"`},
		{"info", "text", "msg=kept"},
		{"DEBUG", "text", "msg=detail"},
	} {
		var out bytes.Buffer
		log, err := NewLogger(&out, c.level, c.format)
		if err != nil {
			t.Fatal(err)
		}
		log.Debug("detail")
		log.Info("kept")
		if !strings.Contains(out.String(), c.want) {
			t.Errorf("level %q format %q: %s has no %s", c.level, c.format, out.String(), c.want)
		}
		if c.level != "DEBUG" && strings.Contains(out.String(), "detail") {
			t.Errorf("level %q lets debug lines through", c.level)
		}
	}
	for _, c := range [][2]string{{"loud", ""}, {"", "xml"}} {
		if _, err := NewLogger(&bytes.Buffer{}, c[0], c[1]); err == nil {
			t.Errorf("NewLogger(%q, %q) succeeded, want an error", c[0], c[1])
		}
	}
}

func TestMetricsIncludeBuildInfo(t *testing.T) {
	t.Parallel()
	w := httptest.NewRecorder()
	Handler(NewRegistry("edge"), slog.New(slog.DiscardHandler)).ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, want := range []string{`slimfaas_build_info{`, `program="edge"`} {
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("GET /metrics = %d, want a body with %s; body:\n%s", w.Code, want, w.Body)
		}
	}
	if got, want := VersionLine("edge"), "edge "+Version; !strings.HasPrefix(got, want) {
		t.Errorf("VersionLine(edge) = %q, want the prefix %q", got, want)
	}
}
