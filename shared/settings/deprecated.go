package settings

// Together is the former name of SharedEnvironmentVariable.
//
// Deprecated: Use SharedEnvironmentVariable.
const Together = SharedEnvironmentVariable

// Effective is the former name of LogAttrs.
//
// Deprecated: Use LogAttrs.
func Effective(cfg any) []any {
	return LogAttrs(cfg)
}
