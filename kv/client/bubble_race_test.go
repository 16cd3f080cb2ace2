//go:build race

package client

func init() { raced = true }
