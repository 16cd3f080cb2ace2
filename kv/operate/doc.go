// Package operate groups the tools of operators: the console, the doctor, import and export, and the recovery from a
// lost quorum. They run in the vipkv command, as clients of a cluster or on the directories of stopped nodes. A node
// never imports them.
//
// All code is in its subpackages.
package operate
