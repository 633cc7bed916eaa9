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
