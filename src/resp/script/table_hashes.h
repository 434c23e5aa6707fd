/*
 * Hashes for Lua's large tables that a script cannot predict. lua.h includes this file as LUA_USER_H.
 *
 * A table is rehashed within one instruction, which no deadline can interrupt. With Lua's own hashes a script can choose keys that
 * collide only at the new size, and keep its thread busy for minutes. So the hashes of a large table depend on an address in the
 * program, which the system randomises; Lua 5.2 gets its seed in the same way. They depend on nothing else but the key, because a
 * script that runs again must meet its keys in the same order. Small tables keep Lua's hashes, and so the order of Redis.
 *
 * Lua 5.1 has no setting for this. The two macros at the end replace names that ltable.c uses only to hash a key of its table `t`.
 */
#ifdef ltable_c

#include <stddef.h>
#include <stdint.h>

/* lobject.h needs this type, which lua.h declares after this file. */
typedef LUA_NUMBER lua_Number;
#include "lobject.h"

/* The most slots of a small table. If all its keys collide, a rehash takes about a millisecond. */
#define SMALL_SLOTS_MAX 1024

#define is_small(table) (sizenode(table) <= SMALL_SLOTS_MAX)

/* Mixes eight bytes of a key and the seed into a hash. */
static uint64_t mix(uint64_t hash, uint64_t bytes) {
  const uint64_t golden_ratio = 0x9e3779b97f4a7c15;
  const uint64_t seed = (uintptr_t)mix;
  hash = (hash ^ bytes ^ seed) * golden_ratio;
  hash = (hash ^ hash >> 32 ^ seed) * golden_ratio;
  return hash ^ hash >> 32;
}

/* Copies the bits of a number, or their hash. */
static void copy_number(const Table *table, void *to, const lua_Number *number) {
  uint64_t bits;
  memcpy(&bits, number, sizeof bits);
  bits = is_small(table) ? bits : mix(0, bits);
  memcpy(to, &bits, sizeof bits);
}

/* Hashes all bytes of the string whose field `hash` is at this address. Lua's own hash skips some. */
static uint64_t hash_string(const void *field) {
  const TString *string = (const TString *)((const char *)field - offsetof(TString, tsv.hash));
  const size_t length = string->tsv.len;
  uint64_t hash = mix(0, length);
  for (size_t at = 0; at < length; at += sizeof hash) {
    uint64_t bytes = 0;
    memcpy(&bytes, getstr(string) + at, length - at < sizeof bytes ? length - at : sizeof bytes);
    hash = mix(hash, bytes);
  }
  return hash;
}

/* Numbers: `hashnum` adds the two halves of its copy. */
#undef memcpy
#define memcpy(to, number, bytes) copy_number(t, to, number)

/* Strings, whose hash is unsigned, and booleans. */
#define large_hash(hash) _Generic((hash), unsigned int: hash_string(&(hash)), int: (uint64_t)(hash))
#undef lmod
#define lmod(hash, slots) ((int)((is_small(t) ? (uint64_t)(hash) : large_hash(hash)) & ((slots) - 1)))

#endif
