/* The nodes run the product's scripts, in the version of Lua that Redis has. */
#include "nodes_world.h"

#include "base/hash.h"

#include <inttypes.h>
#include <lauxlib.h>
#include <lualib.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

constexpr int MEMBERS_MAX = 200;
constexpr int SCRIPT_BYTES_MAX = 65536;

enum { VOTES_SCRIPT = 1, CELLS_SCRIPT }; /* on Lua's stack */

static lua_State *lua;

static void check(int status) {
    if (status != 0) {
        fprintf(stderr, "%s\n", lua_tostring(lua, -1));
        abort();
    }
}

static int publish(lua_State *state) {
    network_publish((int)lua_tointeger(state, 1), lua_tostring(state, 2));
    return 0;
}

static int sha1hex(lua_State *state) {
    const char *text = lua_tostring(state, 1);
    char digest[17];
    snprintf(digest, sizeof digest, "%016" PRIx64, fnv64(FNV64_START, text, strlen(text)));
    lua_pushstring(state, digest);
    return 1;
}

static void load_script(const char *folder, const char *const *parts) {
    static char text[SCRIPT_BYTES_MAX];
    size_t used = 0;
    for (; *parts != nullptr; parts++) {
        char path[1000];
        snprintf(path, sizeof path, "%s/%s.lua", folder, *parts);
        FILE *file = fopen(path, "r");
        if (file == nullptr) {
            perror(path);
            exit(64);
        }
        used += fread(text + used, 1, sizeof text - used, file);
        (void)fclose(file);
    }
    check(luaL_loadbuffer(lua, text, used, parts[-1]));
}

void servers_open(const char *folder) {
    lua = luaL_newstate();
    luaL_openlibs(lua);
    lua_register(lua, "publish", publish);
    lua_register(lua, "sha1hex", sha1hex);
    check(luaL_dofile(lua, NODES_FOLDER "/nodes_server.lua"));
    load_script(folder, (const char *[]){"server", "replicas", "read", "table", "votes", nullptr});
    load_script(folder, (const char *[]){"server", "replicas", "cells", nullptr});
}

void servers_close(void) {
    lua_close(lua);
}

int server_do(int node, const char *verb, const char *argument) {
    TRACE("node %d %s %s", node, verb, argument);
    world.has_lost |= strstr("flushes empties reverts", verb) != nullptr;
    lua_settop(lua, CELLS_SCRIPT);
    lua_getglobal(lua, "happen");
    lua_pushinteger(lua, node);
    lua_pushstring(lua, verb);
    lua_pushstring(lua, argument);
    check(lua_pcall(lua, 3, 1, 0));
    return (int)lua_tointeger(lua, -1);
}

/* Pushes a table of the next words of a command. `at` is at the end of a line, like the result. */
static char *push_words(char *at, int skipped, int count, bool traced) {
    lua_createtable(lua, count, 0);
    for (int i = 1 - skipped; i <= count; i++) {
        size_t length = strtoul(at + strlen("\r\n$"), &at, 10);
        at += strlen("\r\n");
        if (i > 0) {
            lua_pushlstring(lua, at, length);
            lua_rawseti(lua, -2, i);
        }
        if (traced) {
            printf("|%.*s", (int)length, at);
        }
        at += length;
    }
    return at;
}

static const redisReply *read_reply(void) {
    static redisReply members[MEMBERS_MAX];
    static redisReply *pointers[MEMBERS_MAX];
    static redisReply reply = {.type = REDIS_REPLY_ARRAY, .element = pointers};
    static char texts[SCRIPT_BYTES_MAX];
    char *end = texts;
    reply.elements = lua_objlen(lua, -1);
    assert(reply.elements <= MEMBERS_MAX);
    for (size_t i = 0; i < reply.elements; i++) {
        lua_rawgeti(lua, -1, (int)i + 1);
        assert(lua_type(lua, -1) == LUA_TSTRING);
        members[i] =
            (redisReply){.type = REDIS_REPLY_STRING, .str = end, .len = lua_objlen(lua, -1)};
        pointers[i] = &members[i];
        end = stpcpy(end, lua_tostring(lua, -1)) + 1;
        lua_pop(lua, 1);
    }
    if (world.trace) {
        printf("\n    -> ");
        for (const char *at = texts; at < end; at++) {
            putchar(*at < ' ' ? '|' : *at);
        }
        putchar('\n');
    }
    return &reply;
}

const redisReply *server_run(int node, bool is_batch, const char *command) {
    int64_t now_us = (WALL_NS + world.now_ns + world.nodes[node].ahead_ns) / NS_PER_US;
    char number[24];
    char *at;
    int count = (int)strtol(command + 1, &at, 10);
    world.scripts++;
    lua_settop(lua, CELLS_SCRIPT);
    lua_getglobal(lua, "run");
    lua_pushvalue(lua, is_batch ? CELLS_SCRIPT : VOTES_SCRIPT);
    lua_pushinteger(lua, node);
    lua_pushboolean(lua, world.nodes[node].hidden);
    snprintf(number, sizeof number, "%" PRId64, now_us / 1000000);
    lua_pushstring(lua, number);
    snprintf(number, sizeof number, "%" PRId64, now_us % 1000000);
    lua_pushstring(lua, number);
    at = push_words(at, 3, 2, false); /* EVALSHA SHA1 2 KEY KEY */
    push_words(at, 0, count - 5, world.trace);
    check(lua_pcall(lua, 7, 1, 0));
    lua_getfield(lua, -1, "err");
    bool refused = !lua_isnil(lua, -1);
    lua_pop(lua, 1);
    return refused ? nullptr : read_reply();
}
