// Package activity groups what a cluster records about itself: the audit log, events, metrics over time, and the key
// heat map. Package internaltenant stores the records that outlive a node.
//
// All code is in its subpackages.
package activity
