package wire

// MaxBatchedValueBytes is the size of the largest value that Op.read_data returns.
const MaxBatchedValueBytes = 32 << 10

// IsValueRead reports whether the request reads one value without waiting for a change, as Op.read_data requires.
func (r *DataRequest) IsValueRead() bool {
	return r.GetMethod() == "GET" && !r.GetDryRun() && r.GetTable() != DataTable_DATA_TABLE_FILES &&
		len(r.GetId()) > 0 && r.GetWaitMs() == 0
}
