package job

// Begins returns s.Since, the time from which the schedule applies, in Unix milliseconds, or 0 if it is
// empty. It is the former name of StartUnixMs.
//
// Deprecated: Use StartUnixMs.
func (s Schedule) Begins() int64 {
	return s.StartUnixMs()
}

// Shown returns s as it is shown to callers, with unset fields taken from the configuration. It is the former
// name of ExpandDefaults.
//
// Deprecated: Use ExpandDefaults.
func (c Configuration) Shown(s Schedule) Schedule {
	return c.ExpandDefaults(s)
}

// Kept returns s as it is stored: each field whose value equals that of the configuration is cleared. It is
// the former name of StripDefaults.
//
// Deprecated: Use StripDefaults.
func (c Configuration) Kept(s Schedule) Schedule {
	return c.StripDefaults(s)
}

// Annotated reports whether the annotations declare a job. It is the former name of IsJob.
//
// Deprecated: Use IsJob.
func Annotated(annotations map[string]string) bool {
	return IsJob(annotations)
}

// With applies annotations to c, fills in defaults and returns the result. It is the former name of
// WithAnnotations.
//
// Deprecated: Use WithAnnotations.
func (c Configuration) With(annotations map[string]string) (Configuration, []error) {
	return c.WithAnnotations(annotations)
}

// WithoutValues returns a copy of c without the values of its environment variables, which may be secret, for
// components that only validate requests. It is the former name of WithoutEnvValues.
//
// Deprecated: Use WithoutEnvValues.
func (c Configuration) WithoutValues() Configuration {
	return c.WithoutEnvValues()
}

// PastDeadline is the failure reason of a run that exceeded its deadline. It is the former name of
// ReasonDeadlineExceeded.
//
// Deprecated: Use ReasonDeadlineExceeded.
const PastDeadline = ReasonDeadlineExceeded

// MaxRequest is the size limit of the JSON request for one run, in bytes. It is the former name of
// MaxRequestBytes.
//
// Deprecated: Use MaxRequestBytes.
const MaxRequest = MaxRequestBytes

// MaxTTL is the longest time, in seconds, for which the pod or container of a finished run can be kept. It is
// the former name of MaxTTLSeconds.
//
// Deprecated: Use MaxTTLSeconds.
const MaxTTL = MaxTTLSeconds

// MaxParallel is the highest number of concurrent runs of one job. It is the former name of MaxParallelRuns.
//
// Deprecated: Use MaxParallelRuns.
const MaxParallel = MaxParallelRuns

// MaxActiveDeadline is the longest time limit of a run, in seconds. It is the former name of
// MaxActiveDeadlineSeconds.
//
// Deprecated: Use MaxActiveDeadlineSeconds.
const MaxActiveDeadline = MaxActiveDeadlineSeconds

// Default is the name of the configuration that applies to jobs without one of their own. It is the former
// name of DefaultConfigurationName.
//
// Deprecated: Use DefaultConfigurationName.
const Default = DefaultConfigurationName

// TablePrefix precedes a job's name in the function table, the list of functions and jobs that the scaler
// publishes. It is the former name of FunctionKeyPrefix.
//
// Deprecated: Use FunctionKeyPrefix.
const TablePrefix = FunctionKeyPrefix

// Infix separates the job's name from the eight-character suffix in the name of a run. It is the former name
// of RunNameInfix.
//
// Deprecated: Use RunNameInfix.
const Infix = RunNameInfix

// KeyOf hashes the idempotency key of a request that creates schedules. It is the former name of
// HashIdempotencyKey.
//
// Deprecated: Use HashIdempotencyKey.
func KeyOf(name, idempotencyKey string) [16]byte {
	return HashIdempotencyKey(name, idempotencyKey)
}

// KeyedID derives a UUID for the n-th schedule of a request from the hash of its idempotency key, so that
// repeating the request yields the same ID. It is the former name of DeriveScheduleID.
//
// Deprecated: Use DeriveScheduleID.
func KeyedID(key [16]byte, n int, scheduleJSON []byte) (id [16]byte) {
	return DeriveScheduleID(key, n, scheduleJSON)
}

// Outside is the lowest privilege level of a job request, that of an external caller. It is the former name
// of ExternalCaller.
//
// Deprecated: Use ExternalCaller.
const Outside = ExternalCaller

// Internal is the privilege level of an internal caller, who may also add literal environment variables and
// dependencies. It is the former name of InternalCaller.
//
// Deprecated: Use InternalCaller.
const Internal = InternalCaller

// Owner is the privilege level of the schedules in the job's own configuration, which may name any image,
// Secret and ConfigMap. It is the former name of ConfigurationOwner.
//
// Deprecated: Use ConfigurationOwner.
const Owner = ConfigurationOwner

// Run validates a request against c and the caller's privilege level, and returns the resulting run of the
// job. It is the former name of NewRun.
//
// Deprecated: Use NewRun.
func (c Configuration) Run(request Request, caller Caller) (Run, error) {
	return c.NewRun(request, caller)
}

// Fill returns run with the configured image, resources and environment variables added. It is the former
// name of ApplyToRun.
//
// Deprecated: Use ApplyToRun.
func (c Configuration) Fill(run Run) Run {
	return c.ApplyToRun(run)
}

// Allows reports whether an already accepted run may be executed with image. It is the former name of
// AllowsImage.
//
// Deprecated: Use AllowsImage.
func (c Configuration) Allows(image string) bool {
	return c.AllowsImage(image)
}

// Bounds returns the memory limit in bytes and the CPU limit in billionths of a core, as Docker expects them.
// It is the former name of DockerLimits.
//
// Deprecated: Use DockerLimits.
func (r *Resources) Bounds() (memory, nanoCPUs int64, err error) {
	return r.DockerLimits()
}

// MaxSchedule is the largest JSON of one schedule, in bytes. It is the former name of MaxScheduleBytes.
//
// Deprecated: Use MaxScheduleBytes.
const MaxSchedule = MaxScheduleBytes
