package operatorapi

import (
	"time"

	"github.com/slimfaas/slimfaas/shared/function"
)

// effectiveSettings is the effective configuration of a function, with defaults applied, as the dashboard shows
// it. It is a selection from function.Specification that omits everything that may hold credentials, such as
// the headers of probes and the URLs of metric sources.
type effectiveSettings struct {
	IdleTimeoutSeconds int `json:"IdleTimeoutSeconds"` // the current one, which may come from a schedule
	// StreamIdleTimeoutSeconds is how long an idle stream keeps the function awake. Zero means indefinitely.
	StreamIdleTimeoutSeconds float64 `json:"StreamIdleTimeoutSeconds"`

	ReplicasMin     int  `json:"ReplicasMin"`
	ReplicasAtStart int  `json:"ReplicasAtStart"`
	ReplicasMax     *int `json:"ReplicasMax,omitempty"`

	DependsOn  []string `json:"DependsOn,omitempty"`
	Hosts      []string `json:"Hosts,omitempty"`
	Port       int      `json:"Port,omitempty"`       // from the annotation SlimFaas/Port
	HealthPath string   `json:"HealthPath,omitempty"` // from the annotation SlimFaas/Health

	// Private is the default visibility, and PathRules are the exceptions. The first rule that matches applies.
	Private    bool       `json:"Private"`
	PathRules  []pathRule `json:"PathRules,omitempty"`
	RequireKey bool       `json:"RequireKey"`

	SyncTimeoutSeconds  int   `json:"SyncTimeoutSeconds"`
	AsyncTimeoutSeconds int   `json:"AsyncTimeoutSeconds"`
	RetryDelaysSeconds  []int `json:"RetryDelaysSeconds,omitempty"`
	RetryStatuses       []int `json:"RetryStatuses,omitempty"`
	// BusyStatuses are those of RetryStatuses that postpone a call without using an attempt.
	BusyStatuses []int `json:"BusyStatuses,omitempty"`

	RateLimit string `json:"RateLimit,omitempty"` // of async attempts

	// The limits on concurrent calls, in total and per replica. Sync calls have no limit by default.
	AsyncConcurrency           int `json:"AsyncConcurrency"`
	AsyncConcurrencyPerReplica int `json:"AsyncConcurrencyPerReplica"`
	SyncConcurrency            int `json:"SyncConcurrency,omitempty"`
	SyncConcurrencyPerReplica  int `json:"SyncConcurrencyPerReplica,omitempty"`
}

// pathRule is the visibility of the paths that start with Path.
type pathRule struct {
	Path    string `json:"Path"`
	Private bool   `json:"Private"`
}

// settingsOf returns the settings that are in effect at the given time.
func settingsOf(spec *function.Specification, now time.Time) effectiveSettings {
	spec = spec.At(now)
	async := spec.Configuration.DefaultAsync
	settings := effectiveSettings{
		IdleTimeoutSeconds:         int(spec.IdleTimeout(now) / time.Second),
		StreamIdleTimeoutSeconds:   spec.StreamIdleTimeout.Seconds(),
		ReplicasMin:                spec.ReplicasMin,
		ReplicasAtStart:            spec.ReplicasAtStart,
		DependsOn:                  spec.DependsOn,
		Port:                       spec.Port,
		Private:                    spec.DefaultVisibility == function.Private,
		RequireKey:                 spec.RequireKey,
		SyncTimeoutSeconds:         spec.Configuration.DefaultSync.HttpTimeout,
		AsyncTimeoutSeconds:        async.HttpTimeout,
		RetryDelaysSeconds:         async.TimeoutRetries,
		RetryStatuses:              async.HttpStatusRetries,
		RateLimit:                  string(async.RateLimit),
		AsyncConcurrency:           spec.NumberParallelRequest,
		AsyncConcurrencyPerReplica: spec.NumberParallelRequestPerPod,
		SyncConcurrency:            spec.NumberParallelRequestSync,
		SyncConcurrencyPerReplica:  spec.NumberParallelRequestPerPodSync,
	}
	for _, status := range async.HttpStatusRetries {
		if spec.IsBusy(status, false) {
			settings.BusyStatuses = append(settings.BusyStatuses, status)
		}
	}
	for _, entry := range spec.HostEntries() {
		settings.Hosts = append(settings.Hosts, entry.String())
	}
	if spec.Scale != nil {
		settings.ReplicasMax = spec.Scale.ReplicaMax
	}
	if spec.Health != nil {
		settings.HealthPath = spec.Health.Path
	}
	for _, rule := range spec.PathsStartWithVisibility {
		settings.PathRules = append(settings.PathRules, pathRule{rule.Path, rule.Visibility == function.Private})
	}
	return settings
}
