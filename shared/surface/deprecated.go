package surface

// Null is the former name of NullableSuffix.
//
// Deprecated: Use NullableSuffix.
const Null = NullableSuffix

// Sometimes is the former name of OptionalSuffix.
//
// Deprecated: Use OptionalSuffix.
const Sometimes = OptionalSuffix

// JSON is the former name of DescribeJSON.
//
// Deprecated: Use DescribeJSON.
func JSON(linePrefix string, value any) []string {
	return DescribeJSON(linePrefix, value)
}
