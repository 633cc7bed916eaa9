package surface

// Types is the former name of Schemas.
//
// Deprecated: Use Schemas.
type Types = Schemas

// TypesOf is the former name of ParseSchemas.
//
// Deprecated: Use ParseSchemas.
func TypesOf(facts Facts) Types {
	return ParseSchemas(facts)
}
