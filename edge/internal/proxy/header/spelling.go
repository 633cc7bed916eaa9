package header

// KeptSpellingPrefix starts the names of S3's user metadata. Clients such as boto3 use the rest of the name as a
// case-sensitive key, so these response fields keep the function's spelling.
const KeptSpellingPrefix = "x-amz-meta-"

// KeepsSpelling reports whether a response field is forwarded as the function spelled it, instead of in canonical
// form.
func KeepsSpelling(name string) bool { return hasFieldPrefix(name, KeptSpellingPrefix) }
