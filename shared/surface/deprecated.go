package surface

// Null follows the type in the description of a JSON field that may be null. It is the former name of
// NullableSuffix.
//
// Deprecated: Use NullableSuffix.
const Null = NullableSuffix

// Sometimes follows the type in the description of a JSON field that may be omitted. It is the former name of
// OptionalSuffix.
//
// Deprecated: Use OptionalSuffix.
const Sometimes = OptionalSuffix

// JSON returns one line for each field that encoding/json writes for the type of value. It is the former name
// of DescribeJSON.
//
// Deprecated: Use DescribeJSON.
func JSON(linePrefix string, value any) []string {
	return DescribeJSON(linePrefix, value)
}
