%% SPDX-License-Identifier: Apache-2.0
{application, deploy_app,
 [{description, "The application in the pods of make chaos DEPLOY=1"},
  {vsn, "1"},
  {applications, [kernel, stdlib, quorate]},
  {mod, {deploy_app, []}}]}.
