/*
 * Hashes for Lua's large tables that a script cannot predict. lua.h includes this file as LUA_USER_H.
 *
 * A table is rehashed within one instruction, which no deadline can interrupt. With Lua's own hashes a script can choose keys that
 * collide only at the new size, and keep its thread busy for minutes. So the hashes of a large table depend on addresses, which
 * the system randomises; Lua 5.2 gets its seed in the same way. Small tables keep Lua's hashes, and so the order of Redis.
 *
 * Lua 5.1 has no setting for this. The two macros at the end replace names that ltable.c uses only to hash a key of its table `t`.
 */
#ifdef ltable_c

#include <stdint.h>

/* lobject.h needs this type, which lua.h declares after this file. */
typedef LUA_NUMBER lua_Number;
#include "lobject.h"

/* The most slots of a small table. If all its keys collide, a rehash takes about a millisecond. */
#define SMALL_SLOTS_MAX 1024

/* Returns `usual` for a small table. For a large one it mixes a key's identity with the addresses of the program and the slots. */
static uint64_t table_hash(const Table *table, uint64_t usual, uint64_t identity) {
  if (sizenode(table) <= SMALL_SLOTS_MAX) {
    return usual;
  }
  const uint64_t golden_ratio = 0x9e3779b97f4a7c15;
  uint64_t hash = (identity ^ (uintptr_t)table_hash) * golden_ratio;
  hash = (hash ^ hash >> 32 ^ (uintptr_t)table->node) * golden_ratio;
  return hash ^ hash >> 32;
}

/* Copies the bits of a number, or their hash. */
static void copy_number(const Table *table, void *to, const lua_Number *number) {
  uint64_t bits;
  memcpy(&bits, number, sizeof bits);
  bits = table_hash(table, bits, bits);
  memcpy(to, &bits, sizeof bits);
}

/* Numbers: `hashnum` adds the two halves of its copy. */
#undef memcpy
#define memcpy(to, number, bytes) copy_number(t, to, number)

/* Strings and booleans. A string exists only once, so the address of its unsigned hash identifies it. */
#define key_identity(hash) _Generic((hash), unsigned int: (uintptr_t)&(hash), int: (hash))
#undef lmod
#define lmod(hash, slots) ((int)(table_hash(t, hash, key_identity(hash)) & ((slots) - 1)))

#endif
