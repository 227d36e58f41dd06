/* SPDX-License-Identifier: Apache-2.0 */
#include "bench/replay/plot.h"

#include "base/ensure.h"

#include <stdio.h>

enum {
    WIDTH = 760,
    HEIGHT = 340,
    LEFT = 46,
    RIGHT = 600,
    TOP = 16,
    BOTTOM = 300,
    TOP_VALUE = 300,
    STEP = 3, /* seconds that are one point */
};

static const char *const colors[] = {"#b35806", "#8073ac", "#7f7f7f",
                                     "#1b7837"};

static double y_of(double value)
{
    double part = value < TOP_VALUE ? value / TOP_VALUE : 1;

    return BOTTOM - (BOTTOM - TOP) * part;
}

static void draw_axes(FILE *file, size_t seconds)
{
    for (int value = 0; value <= TOP_VALUE; value += 50) {
        (void)fprintf(
            file,
            "<path d=\"M%d %.0fH%d\" stroke=\"#ddd\"/>\n"
            "<text x=\"%d\" y=\"%.0f\" text-anchor=\"end\">%d</text>\n",
            LEFT, y_of(value), RIGHT, LEFT - 6, y_of(value) + 4, value);
    }
    for (size_t second = 0; second <= seconds; second += 100) {
        (void)fprintf(file,
                      "<text x=\"%.0f\" y=\"%d\" text-anchor=\"middle\">%zu "
                      "s</text>\n",
                      LEFT + (double)(RIGHT - LEFT) * (double)second /
                                 (double)seconds,
                      BOTTOM + 18, second);
    }
}

static void draw_line(FILE *file, const struct plot_line *line,
                      const char *color)
{
    double sum = 0;
    double all = 0;

    (void)fprintf(file, "<polyline fill=\"none\" stroke=\"%s\" points=\"",
                  color);
    for (size_t i = 0; i < line->count; i++) {
        sum += line->values[i];
        all += line->values[i] / (double)line->count;
        if (i % STEP == STEP - 1) {
            (void)fprintf(file, "%.1f,%.1f ",
                          LEFT + (double)(RIGHT - LEFT) * (double)i /
                                     (double)line->count,
                          y_of(sum / STEP));
            sum = 0;
        }
    }
    (void)fprintf(file,
                  "\"/>\n<text x=\"%d\" y=\"%.0f\" fill=\"%s\">%s</text>\n",
                  RIGHT + 8, y_of(all) + 4, color, line->name);
}

void plot_write(const char *path, const struct plot_line *lines, size_t count)
{
    FILE *file = fopen(path, "w");

    ensure(file != NULL);
    ensure(count > 0);
    ensure(count <= sizeof(colors) / sizeof(colors[0]));
    (void)fprintf(file,
                  "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 %d "
                  "%d\" font-family=\"sans-serif\" font-size=\"12\">\n"
                  "<rect width=\"100%%\" height=\"100%%\" fill=\"#fff\"/>\n",
                  WIDTH, HEIGHT);
    draw_axes(file, lines[0].count);
    for (size_t i = 0; i < count; i++) {
        draw_line(file, &lines[i], colors[i]);
    }
    (void)fprintf(file, "</svg>\n");
    ensure(fclose(file) == 0);
}
