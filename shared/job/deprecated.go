package job

// Begins is the former name of StartUnixMs.
//
// Deprecated: Use StartUnixMs.
func (s Schedule) Begins() int64 {
	return s.StartUnixMs()
}

// Shown is the former name of ExpandDefaults.
//
// Deprecated: Use ExpandDefaults.
func (c Configuration) Shown(s Schedule) Schedule {
	return c.ExpandDefaults(s)
}

// Kept is the former name of StripDefaults.
//
// Deprecated: Use StripDefaults.
func (c Configuration) Kept(s Schedule) Schedule {
	return c.StripDefaults(s)
}

// Annotated is the former name of IsJob.
//
// Deprecated: Use IsJob.
func Annotated(annotations map[string]string) bool {
	return IsJob(annotations)
}

// With is the former name of WithAnnotations.
//
// Deprecated: Use WithAnnotations.
func (c Configuration) With(annotations map[string]string) (Configuration, []error) {
	return c.WithAnnotations(annotations)
}

// WithoutValues is the former name of WithoutEnvValues.
//
// Deprecated: Use WithoutEnvValues.
func (c Configuration) WithoutValues() Configuration {
	return c.WithoutEnvValues()
}

// PastDeadline is the former name of ReasonDeadlineExceeded.
//
// Deprecated: Use ReasonDeadlineExceeded.
const PastDeadline = ReasonDeadlineExceeded

// MaxRequest is the former name of MaxRequestBytes.
//
// Deprecated: Use MaxRequestBytes.
const MaxRequest = MaxRequestBytes

// MaxTTL is the former name of MaxTTLSeconds.
//
// Deprecated: Use MaxTTLSeconds.
const MaxTTL = MaxTTLSeconds

// MaxParallel is the former name of MaxParallelRuns.
//
// Deprecated: Use MaxParallelRuns.
const MaxParallel = MaxParallelRuns

// MaxActiveDeadline is the former name of MaxActiveDeadlineSeconds.
//
// Deprecated: Use MaxActiveDeadlineSeconds.
const MaxActiveDeadline = MaxActiveDeadlineSeconds

// Default is the former name of DefaultConfigurationName.
//
// Deprecated: Use DefaultConfigurationName.
const Default = DefaultConfigurationName

// TablePrefix is the former name of FunctionKeyPrefix.
//
// Deprecated: Use FunctionKeyPrefix.
const TablePrefix = FunctionKeyPrefix

// Infix is the former name of RunNameInfix.
//
// Deprecated: Use RunNameInfix.
const Infix = RunNameInfix

// KeyOf is the former name of HashIdempotencyKey.
//
// Deprecated: Use HashIdempotencyKey.
func KeyOf(name, idempotencyKey string) [16]byte {
	return HashIdempotencyKey(name, idempotencyKey)
}

// KeyedID is the former name of DeriveScheduleID.
//
// Deprecated: Use DeriveScheduleID.
func KeyedID(key [16]byte, n int, scheduleJSON []byte) (id [16]byte) {
	return DeriveScheduleID(key, n, scheduleJSON)
}

// Outside is the former name of ExternalCaller.
//
// Deprecated: Use ExternalCaller.
const Outside = ExternalCaller

// Internal is the former name of InternalCaller.
//
// Deprecated: Use InternalCaller.
const Internal = InternalCaller

// Owner is the former name of ConfigurationOwner.
//
// Deprecated: Use ConfigurationOwner.
const Owner = ConfigurationOwner

// Run is the former name of NewRun.
//
// Deprecated: Use NewRun.
func (c Configuration) Run(request Request, caller Caller) (Run, error) {
	return c.NewRun(request, caller)
}

// Fill is the former name of ApplyToRun.
//
// Deprecated: Use ApplyToRun.
func (c Configuration) Fill(run Run) Run {
	return c.ApplyToRun(run)
}

// Allows is the former name of AllowsImage.
//
// Deprecated: Use AllowsImage.
func (c Configuration) Allows(image string) bool {
	return c.AllowsImage(image)
}

// Bounds is the former name of DockerLimits.
//
// Deprecated: Use DockerLimits.
func (r *Resources) Bounds() (memory, nanoCPUs int64, err error) {
	return r.DockerLimits()
}

// MaxSchedule is the former name of MaxScheduleBytes.
//
// Deprecated: Use MaxScheduleBytes.
const MaxSchedule = MaxScheduleBytes
