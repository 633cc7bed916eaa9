package table

// Changed is the former name of OnChange.
//
// Deprecated: Use OnChange.
func (t *Table) Changed(f func(*Entry)) (stop func()) {
	return t.OnChange(f)
}
