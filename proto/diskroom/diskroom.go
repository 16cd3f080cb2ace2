// Package diskroom says how much of a disk a restore, clone or import may use. The loader and the nodes must agree on that.
package diskroom

// ForLoad returns the space that a load of loadBytes may take from a disk.
//
// Below the reserve, all tenants' writes stop. So a load leaves as much above the reserve as its own size, up to a quarter of the
// reserve. That quarter is what a store needs to take data again, after a compaction has briefly used the reserve.
func ForLoad(freeBytes, reserveBytes, loadBytes uint64) uint64 {
	return freeBytes - min(freeBytes, reserveBytes+min(loadBytes, reserveBytes/4))
}
