/* SPDX-License-Identifier: Apache-2.0
 * What a flush of the disk takes: small writes, one after the other. */
#include "measure.h"

int main(int argc, char **argv)
{
    double *samples = calloc(SAMPLES_MAX, sizeof(*samples));

    ensure(argc == 2 && samples != NULL);
    (void)plain(argv[1], "4 KiB, fdatasync", 0, 1, samples);
    free(samples);
    return 0;
}
