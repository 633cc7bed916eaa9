package settings

// Together is the name of an environment variable which declares that several SlimFaas programs share one
// environment. It is the former name of SharedEnvironmentVariable.
//
// Deprecated: Use SharedEnvironmentVariable.
const Together = SharedEnvironmentVariable

// Effective returns the configuration as slog attributes, with secrets hidden. It is the former name of
// LogAttrs.
//
// Deprecated: Use LogAttrs.
func Effective(cfg any) []any {
	return LogAttrs(cfg)
}
