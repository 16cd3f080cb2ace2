// Package measure generates load and computes statistics, for `vipkv bench` and all benchmarks. A rate is always all operations
// divided by all time, so slow phases count. The package records no histories; workload/load does.
//
// Like workload/offer, it must also build in the source of release 0.4.0.
package measure
