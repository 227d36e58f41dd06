/* SPDX-License-Identifier: Apache-2.0 */
/* Targets: object_open, summary_decode, backup_reader_open with the manifest
 * and its records, backup_reader_state, and the readers of names and of S3's
 * texts.
 *
 * A checksum would stop nearly every input, so the input is also served in
 * valid envelopes: as a manifest, and as the state in each pack. */
#include "backup/notes.h"
#include "backup/reader.h"
#include "backup/s3.h"
#include "backup/s3_profile.h"
#include "base/ensure.h"
#include "base/err.h"

#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { SIZE_MAX_FUZZED = 1 << 16 };

static struct repository repository;
static struct buf frame; /* the input, compressed */

static int get(struct storage *storage, const char *name, struct buf *content)
{
    (void)storage;
    return object_seal(&repository.key, name, OBJECT_FORMAT, buf_bytes(&frame),
                       content);
}

static void read_entry(struct backup_reader *reader, size_t index)
{
    struct backup_record record;
    struct manifest_entry entry = manifest_entry(
        &reader->manifest, &reader->manifest.places[index], &record);
    struct bytes state;
    struct buf again;
    int rv;

    buf_init(&again, BACKUP_RECORD_SIZE_MAX);
    backup_record_encode(&again, &record);
    ensure(bytes_equal(buf_bytes(&again), entry.record));
    ensure(backup_record_key(entry.record).size <= entry.record.size);
    buf_close(&again);
    if (entry.size <= SIZE_MAX_FUZZED) {
        rv = backup_reader_state(reader, &entry, &state);
        ensure(rv == ERR_CORRUPT || (rv == 0 && state.size == entry.size));
    }
}

static void read_backup(struct bytes input, struct buf *error)
{
    struct storage storage = {.get = get, .error = error};
    struct backup_summary summary = {
        .manifest_size = input.size,
        .manifest_digest = crypto_sha256(input, bytes_of(NULL, 0))};
    struct backup_reader reader;
    struct manifest manifest;

    if (manifest_init(&manifest, input) == 0) {
        summary.sandboxes = manifest.entry_count;
        for (size_t i = 0; i < manifest.part_count; i++) {
            summary.sandboxes += manifest.parts[i].sandboxes;
        }
        manifest_close(&manifest);
    }
    repository = (struct repository){.storage = &storage, .error = error};
    ensure(compression_init(&repository.compression, error) == 0);
    buf_init(&frame, 2 * SIZE_MAX_FUZZED);
    ensure(compression_put(&repository.compression, input, &frame) == 0);
    if (backup_reader_open(&reader, &repository, &summary) == 0) {
        ensure(backup_reader_find_packs(&reader, &repository.backups) !=
               ERR_NOMEM);
        for (size_t i = 0; i < reader.manifest.entry_count; i++) {
            read_entry(&reader, i);
        }
        /* The input lists a part, so it is none itself. */
        ensure((backup_reader_seek(&reader, 0) == 0) ==
               (reader.manifest.part_count == 0));
    }
    backup_reader_close(&reader);
    buf_close(&frame);
    compression_close(&repository.compression);
}

static int visit(void *arg, const char *name, uint64_t size)
{
    struct backup_summary backup;

    (void)arg;
    (void)size;
    if (object_name_split(name, &backup) != NULL) {
        (void)backup_name_time_s(&backup.name);
    }
    return notes_is_note(name) ? ERR_EXISTS : 0;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = bytes_of(data, size_min(size, SIZE_MAX_FUZZED));
    struct backup_summary summary = {.epoch = 0};
    struct bytes found;
    struct buf text;

    buf_init(&text, 4 * SIZE_MAX_FUZZED);
    for (int has_key = 0; has_key < 2; has_key++) {
        buf_clear(&text);
        buf_put_bytes(&text, input);
        ensure(object_open(&(struct backup_key){.is_set = has_key}, "fuzz",
                           &text, &found) != 0);
    }
    if (summary_decode(input, &summary) == 0) {
        buf_clear(&text);
        summary_encode(&text, &summary);
        ensure(bytes_equal(buf_bytes(&text), input));
    }
    ensure(s3_read_page(input, "p/", visit, NULL, &text) != ERR_NOMEM);
    (void)s3_find_setting(input, "profile", bytes_of_string("default"), "s3",
                          "region");
    buf_clear(&text);
    read_backup(input, &text);
    buf_close(&text);
    return 0;
}
