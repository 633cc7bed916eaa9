package settings_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/program/settings"
)

type listenerSettings struct {
	PublicAddress  string        `env:"PUBLIC_ADDRESS" envDefault:":5000" doc:"Where everybody calls."`
	IdleTimeout    time.Duration `env:"IDLE" envDefault:"60s" alias:"Kestrel__Limits__KeepAliveTimeout" doc:"Idle connections close after this; 0 never."`
	MaxHeaderBytes int           `env:"HEADER_BYTES" envDefault:"32" alias:"Kestrel__Limits__MaxRequestHeadersTotalSize" within:"10,64" doc:"Bytes."`
	Limit          int           `env:"LIMIT" envDefault:"7" doc:"How many | at most."`
}

func (l listenerSettings) Validate() error {
	if l.Limit < 1 {
		return errors.New("EDGE_HTTP_LIMIT: expected at least 1")
	}
	return nil
}

// assortedSettings has one setting of each special kind: lists, a duration without a default, and a secret.
type assortedSettings struct {
	Proxies        []netip.Prefix `env:"TRUSTED_PROXIES" alias:"SlimFaas__TrustedProxies" doc:"Networks."`
	Origins        []string       `env:"ORIGINS" envDefault:"*" alias:"SlimFaas__CorsAllowOrigin" doc:"Origins."`
	ConnectTimeout time.Duration  `env:"WAIT" alias:"RaftClientHandler:ConnectTimeoutMilliseconds" doc:"Wait."`
	Token          string         `env:"TOKEN" secret:"true" doc:"Token."`
	BusURLs        []string       `env:"BUS" doc:"Bus."`
}

type config struct {
	Log      settings.Log
	HTTP     listenerSettings `envPrefix:"HTTP_"`
	Assorted assortedSettings
	Name     string `env:"NAME,required" doc:"Name."`
	State    any    `env:"-"`
}

// mustLoad loads a config from environ plus the required EDGE_NAME, and returns it with the warnings.
func mustLoad(t *testing.T, environ ...string) (config, []string) {
	t.Helper()
	var cfg config
	warnings, err := settings.Load("EDGE_", &cfg, append([]string{"EDGE_NAME=edge-0"}, environ...))
	if err != nil {
		t.Fatalf("Load: %v", err)
	}
	return cfg, warnings
}

func TestDefaultsApplyAndEmptyCountsAsMissing(t *testing.T) {
	t.Parallel()
	cfg, warnings := mustLoad(t, "EDGE_HTTP_LIMIT=")
	if want := ":5000"; cfg.HTTP.PublicAddress != want {
		t.Errorf("PublicAddress = %q, want the default, %q", cfg.HTTP.PublicAddress, want)
	}
	if cfg.HTTP.IdleTimeout != time.Minute {
		t.Errorf("IdleTimeout = %v, want the default, 1m", cfg.HTTP.IdleTimeout)
	}
	if cfg.HTTP.Limit != 7 {
		t.Errorf("Limit for an empty value = %d, want the default, 7", cfg.HTTP.Limit)
	}
	if want := "edge-0"; cfg.Name != want {
		t.Errorf("Name = %q, want %q", cfg.Name, want)
	}
	if got := cfg.Log.Level.Level(); got != slog.LevelInfo {
		t.Errorf("log level = %v, want the default, INFO", got)
	}
	if len(warnings) != 0 {
		t.Errorf("warnings = %q, want none", warnings)
	}
}

func TestSharedNamesHaveNoPrefixAndListsAreNormalized(t *testing.T) {
	t.Parallel()
	cfg, warnings := mustLoad(t, "LOG_LEVEL=debug", "EDGE_TRUSTED_PROXIES= 10.0.0.0/8 , ::1,", "EDGE_HTTP_IDLE=90s")
	if got := cfg.Log.Level.Level(); got != slog.LevelDebug {
		t.Errorf("log level = %v, want DEBUG", got)
	}
	if cfg.HTTP.IdleTimeout != 90*time.Second {
		t.Errorf("IdleTimeout = %v, want 90s", cfg.HTTP.IdleTimeout)
	}
	want := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8"), netip.MustParsePrefix("::1/128")}
	if !slices.Equal(cfg.Assorted.Proxies, want) || len(warnings) != 0 {
		t.Errorf("proxies %v, warnings %q", cfg.Assorted.Proxies, warnings)
	}
}

func TestLenientValueSyntax(t *testing.T) {
	t.Parallel()
	cfg, _ := mustLoad(t, `EDGE_HTTP_PUBLIC_ADDRESS=":8080"`, "EDGE_HTTP_IDLE=300", "EDGE_BUS=\ufeffa; b\r\nc",
		"EDGE_TRUSTED_PROXIES=10.0.0.1;10.1.0.0/16", "EDGE_WAIT=10 min")
	if want := ":8080"; cfg.HTTP.PublicAddress != want {
		t.Errorf("PublicAddress for a quoted value = %q, want %q", cfg.HTTP.PublicAddress, want)
	}
	if cfg.HTTP.IdleTimeout != 5*time.Minute {
		t.Errorf("IdleTimeout for 300 = %v, want 5m", cfg.HTTP.IdleTimeout)
	}
	if cfg.Assorted.ConnectTimeout != 10*time.Minute {
		t.Errorf("ConnectTimeout for 10 min = %v, want 10m", cfg.Assorted.ConnectTimeout)
	}
	if !slices.Equal(cfg.Assorted.BusURLs, []string{"a", "b", "c"}) ||
		fmt.Sprint(cfg.Assorted.Proxies) != "[10.0.0.1/32 10.1.0.0/16]" {
		t.Errorf("lists are %q and %v", cfg.Assorted.BusURLs, cfg.Assorted.Proxies)
	}
	var invalidCfg config
	if _, err := settings.Load("EDGE_", &invalidCfg, []string{"EDGE_NAME=e", "EDGE_WAIT=500"}); err == nil ||
		!strings.Contains(err.Error(), "with a unit") {
		t.Errorf("a duration with neither a unit nor a default: %v", err)
	}
}

func TestDotnetAliases(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name    string
		environ []string
		check   func(config) bool
	}{
		{"exact", []string{"SlimFaas__CorsAllowOrigin=https://a, https://b"}, func(c config) bool {
			return slices.Equal(c.Assorted.Origins, []string{"https://a", "https://b"})
		}},
		{"colons and case", []string{"slimfaas:CORSALLOWORIGIN=x"}, func(c config) bool {
			return slices.Equal(c.Assorted.Origins, []string{"x"})
		}},
		{"array items", []string{"SlimFaas__CorsAllowOrigin__0=x", "slimfaas__corsalloworigin__1=y"}, func(c config) bool {
			return slices.Equal(c.Assorted.Origins, []string{"x", "y"})
		}},
		{"networks and plain addresses", []string{
			"SlimFaas__TrustedProxies__0=10.0.0.5", "SlimFaas__TrustedProxies__1=10.250.1.0/28",
			"SlimFaas__TrustedProxies__2=::ffff:10.0.0.6",
		}, func(c config) bool {
			return slices.Equal(c.Assorted.Proxies, []netip.Prefix{
				netip.MustParsePrefix("10.0.0.5/32"), netip.MustParsePrefix("10.250.1.0/28"), netip.MustParsePrefix("10.0.0.6/32"),
			})
		}},
		{"unit in the name", []string{"RaftClientHandler__ConnectTimeoutMilliseconds=1500"}, func(c config) bool {
			return c.Assorted.ConnectTimeout == 1500*time.Millisecond
		}},
		{"time span", []string{"Kestrel__Limits__KeepAliveTimeout=00:05:00"}, func(c config) bool {
			return c.HTTP.IdleTimeout == 5*time.Minute
		}},
		{".NET log level name", []string{"Logging__LogLevel__Default=Warning"}, func(c config) bool {
			return c.Log.Level.Level() == slog.LevelWarn
		}},
		{"own name equal to the alias", []string{"EDGE_ORIGINS=x", "SlimFaas__CorsAllowOrigin= x"}, func(c config) bool {
			return slices.Equal(c.Assorted.Origins, []string{"x"})
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			cfg, warnings := mustLoad(t, tt.environ...)
			if !tt.check(cfg) || len(warnings) != 0 {
				t.Errorf("cfg = %+v, warnings %q", cfg, warnings)
			}
		})
	}
}

func TestOutOfRangeNumberIsClampedOnlyForAlias(t *testing.T) {
	t.Parallel()
	for value, want := range map[string]int{"131072": 64, "1": 10, "1Mi": 64, "50": 50} {
		cfg, warnings := mustLoad(t, "Kestrel__Limits__MaxRequestHeadersTotalSize="+value)
		if cfg.HTTP.MaxHeaderBytes != want || (len(warnings) == 0) != (value == "50") {
			t.Errorf("alias value %s gives %d, warnings %q", value, cfg.HTTP.MaxHeaderBytes, warnings)
		}
	}
	for name, value := range map[string]string{
		"EDGE_HTTP_HEADER_BYTES": "65", "Kestrel__Limits__MaxRequestHeadersTotalSize": "many",
	} {
		var cfg config
		_, err := settings.Load("EDGE_", &cfg, []string{"EDGE_NAME=e", name + "=" + value})
		if want := fmt.Sprintf("%s=%q", name, value); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Load() = %v, want an error that quotes %s", err, want)
		}
	}
}

func TestWarnings(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name    string
		environ []string
		want    string // substring of the only warning; empty means no warning
	}{
		{"both names, different", []string{"EDGE_ORIGINS=a", "SlimFaas__CorsAllowOrigin=b"},
			`EDGE_ORIGINS="a" and SlimFaas__CorsAllowOrigin="b" are both set and differ; EDGE_ORIGINS is used`},
		{".NET setting that this program does not read",
			[]string{"SlimData__WarmupRounds=3"}, "SlimData__WarmupRounds is set, but this program ignores it"},
		{"Kubernetes watch setting", []string{
			"SlimFaas__KubernetesWatch__DebounceMilliseconds=300",
		}, "this program ignores it: the cluster is always watched"},
		{"setting of the queue's storage", []string{"SlimFaas__AsyncBodyOffloadThresholdBytes=1"},
			"this program ignores it: the queue stores"},
		{"h2c port", []string{"SlimFaas__H2cPorts__0=30031"}, "the public port accepts HTTP/2"},
		{"port of another program", []string{"SlimFaas__PrivatePort=5000"}, "EDGE_INTERNAL_CIDRS"},
		{"setting with a replacement", []string{"OpenTelemetry__ExcludedUrls__0=/health"}, "OTEL_EXPORTER_OTLP_ENDPOINT"},
		{"unknown to .NET too", []string{"SlimFaas:Ports=3"}, "does not have this setting either"},
		{"obsolete .NET name", []string{"SLIMDATA_DIRECTORY=/x"}, "replaced with SlimData__Directory"},
		{"typo under our prefix", []string{"EDGE_ORIGIN=3"}, "did you mean EDGE_ORIGINS?"},
		{"kubernetes service link", []string{"EDGE_SERVICE_HOST=1", "EDGE_PORT_80_TCP=2"}, ""},
		{"unrelated variables", []string{"PATH=/bin", "HOSTNAME=x", "NAMESPACE=y", "QUEUE_X=1"}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			_, warnings := mustLoad(t, tt.environ...)
			if tt.want == "" && len(warnings) == 0 {
				return
			}
			if len(warnings) != 1 || !strings.Contains(warnings[0], tt.want) {
				t.Errorf("warnings = %q, want one with %q", warnings, tt.want)
			}
		})
	}
}

func TestProgramWithPublicPortRefusesProtectedDotnetPorts(t *testing.T) {
	t.Parallel()
	for variable, want := range map[string]string{
		"SlimFaas__PublicPort=5001":    "only /function/ and /async-function/",
		"slimfaas:privateport=5000":    "EDGE_INTERNAL_CIDRS",
		"SlimFaas__HttpsPorts__1=8443": "EDGE_TLS_CERT_FILE",
		"SlimFaas__PublicPort=":        "",
		"SlimFaas__H2cPorts__0=30031":  "",
	} {
		var cfg struct {
			Address string `env:"PUBLIC_ADDRESS" doc:"Address."`
		}
		_, err := settings.Load("EDGE_", &cfg, []string{variable, settings.SharedEnvironmentVariable + "=true"})
		if (err != nil) != (want != "") || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("Load() with %s = %v, want an error with %q, or none if that is empty", variable, err, want)
		}
	}
}

func TestAllErrorsAreJoinedAndNameTheirVariable(t *testing.T) {
	t.Parallel()
	var cfg config
	_, err := settings.Load("EDGE_", &cfg, []string{
		"EDGE_HTTP_IDLE=soon", "EDGE_TRUSTED_PROXIES=nowhere", "LOG_FORMAT=xml",
	})
	if err == nil {
		t.Fatal("no error")
	}
	for _, want := range []string{
		`EDGE_HTTP_IDLE="soon": expected duration`, `EDGE_TRUSTED_PROXIES="nowhere"`, "EDGE_NAME", `LOG_FORMAT="xml"`,
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("error lacks %q:\n%v", want, err)
		}
	}
}

func TestValidateRunsOnlyIfItsFieldsParse(t *testing.T) {
	t.Parallel()
	var cfg config
	_, err := settings.Load("EDGE_", &cfg, []string{"EDGE_NAME=x", "EDGE_HTTP_LIMIT=0"})
	if err == nil || !strings.Contains(err.Error(), "at least 1") {
		t.Errorf("Load() with a limit of 0 = %v, want the error of Validate, %q", err, "at least 1")
	}
	_, err = settings.Load("EDGE_", &cfg, []string{"EDGE_NAME=x", "EDGE_HTTP_LIMIT=0", "EDGE_HTTP_IDLE=soon"})
	if err == nil || strings.Contains(err.Error(), "at least 1") {
		t.Errorf("Load() with an invalid duration = %v, want an error without that of Validate, %q", err, "at least 1")
	}
}

func TestLogAttrsHideSecrets(t *testing.T) {
	t.Parallel()
	cfg, _ := mustLoad(t, "EDGE_TOKEN=hunter2", "EDGE_BUS=nats://u:pw@h:1,nats://h:2")
	logged := fmt.Sprint(settings.LogAttrs(cfg)...)
	if strings.Contains(logged, "hunter2") || strings.Contains(logged, "pw") {
		t.Errorf("a secret is shown: %s", logged)
	}
	for _, want := range []string{"TOKEN=(set)", "HTTP_IDLE=1m0s", "BUS=nats://u:xxxxx@h:1,nats://h:2", "LOG_LEVEL=info"} {
		if !strings.Contains(logged, want) {
			t.Errorf("%q is missing in %s", want, logged)
		}
	}
}

func TestMarkdownHasOneRowPerVariableInOrder(t *testing.T) {
	t.Parallel()
	page := settings.Markdown("EDGE_", &config{})
	offset := 0
	for _, want := range []string{
		"| `LOG_LEVEL` | log level | `info` |",
		"| `EDGE_HTTP_PUBLIC_ADDRESS` | text | `:5000` | Where everybody calls. |  |",
		"| `EDGE_HTTP_LIMIT` | number | `7` | How many \\| at most. |",
		"| `EDGE_TRUSTED_PROXIES` | comma list of networks | – | Networks. | `SlimFaas__TrustedProxies` |",
		"| `EDGE_ORIGINS` | comma list of texts | `*` | Origins. | `SlimFaas__CorsAllowOrigin` |",
		"| `EDGE_NAME` | text |",
	} {
		i := strings.Index(page[offset:], want)
		if i < 0 {
			t.Fatalf("%q is missing or out of order in\n%s", want, page)
		}
		offset += i
	}
}

func TestDuplicateVariableNameIsRejected(t *testing.T) {
	t.Parallel()
	var cfg struct {
		A string `env:"X"`
		B string `env:"X"`
	}
	if _, err := settings.Load("", &cfg, nil); err == nil {
		t.Error("no error")
	}
}
