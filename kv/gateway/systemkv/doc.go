// Package systemkv stores the records of package tenant in the system tenant's keys, which it reaches through a router.
package systemkv
