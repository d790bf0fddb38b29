#include "cdc/sql_database.h"

namespace flux::cdc {

Status run_for_rows(SqlDatabase& database, std::string_view begin, std::string_view end, size_t columns,
                    std::span<const SqlValue> values) {
  // Each number of rows is a statement of its own, so there are few different ones.
  for (const size_t rows : {size_t{128}, size_t{16}, size_t{1}}) {
    if (values.size() < rows * columns) continue;
    std::string row = "(";
    for (size_t i = 0; i < columns; ++i) row += i == 0 ? "?" : ",?";
    row += ")";
    std::string sql(begin);
    for (size_t i = 0; i < rows; ++i) sql += (i == 0 ? " " : ",") + row;
    sql += end;
    while (values.size() >= rows * columns) {
      FLUX_RETURN_IF_ERROR(database.run(sql, values.subspan(0, rows * columns)).status());
      values = values.subspan(rows * columns);
    }
  }
  return {};
}

std::string sql_time(const std::string& time) {
  std::string out = time.substr(0, 23);
  if (out.size() > 10) out[10] = ' ';
  return out;
}

}  // namespace flux::cdc
