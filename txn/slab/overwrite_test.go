package slab

import (
	"bytes"
	"fmt"
	"testing"
)

func TestRemovedValuesAreOverwritten(t *testing.T) {
	secret := bytes.Repeat([]byte("secret"), 10)
	for name, remove := range map[string]func(*Cache, []byte){
		"removed": func(c *Cache, key []byte) { c.Update(key, func([]byte) []byte { return nil }) },
		"shorter": func(c *Cache, key []byte) { c.Put(key, make([]byte, 40)) },
		"longer":  func(c *Cache, key []byte) { c.Put(key, make([]byte, 100)) },
		"swept":   func(c *Cache, key []byte) { c.DeleteFunc(func(k, _ []byte) bool { return bytes.Equal(k, key) }) },
	} {
		c := New(Config{BytesMax: 256 << 10})
		for i := range 400 {
			c.Put(fmt.Append(nil, "tenant", i), secret)
		}
		for i := range 400 {
			remove(c, fmt.Append(nil, "tenant", i))
		}
		for i := range c.shards {
			for _, segment := range c.shards[i].segments {
				if bytes.Contains(segment[:cap(segment)], []byte("secret")) {
					t.Fatalf("%s: a segment still has a value", name)
				}
			}
		}
	}
}
