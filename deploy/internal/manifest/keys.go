package manifest

// SchemaURL is where the manifest's JSON Schema is published.
const SchemaURL = "https://raw.githubusercontent.com/slimfaas/slimfaas/main/docs/reference/manifest.schema.json"

// Key is one key that a manifest may contain. The reference page and the JSON Schema are generated from the
// keys.
type Key struct {
	Name string
	// Fields lists the keys of a mapping with fixed keys, sorted by name.
	Fields []Key
	// Values describes the values of a mapping with arbitrary keys. It is nil for any other key.
	Values *Key
	// IsList is true for a list of strings, which may also be written as one string.
	IsList bool
}

// RootKey returns the top level of a manifest.
func RootKey() Key { return root.describe("") }

func (s *shape) describe(name string) Key {
	key := Key{Name: name, IsList: s.kind == list}
	for _, fieldName := range s.fieldNames() {
		key.Fields = append(key.Fields, s.fields[fieldName].describe(fieldName))
	}
	if s.valueShape != nil {
		key.Values = new(s.valueShape.describe("*"))
	}
	return key
}
